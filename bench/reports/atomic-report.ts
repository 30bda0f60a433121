/** The results of atomic.ts as a table and as a target. */

import type { RunRecord } from '../results.ts'
import { short, table } from './markdown.ts'
import { summarize } from './rounds.ts'
import type { Target } from './targets.ts'

/** The median latencies of one round. */
export type AtomicRound = { readonly aloneMs: number; readonly atomicMs: number }

export type AtomicRun = RunRecord & {
  /** The calls of each kind in a round. */
  readonly calls: number
  readonly loads: Readonly<Record<string, readonly AtomicRound[]>>
}

function ratiosOf(rounds: readonly AtomicRound[]): ReturnType<typeof summarize> {
  return summarize(rounds.map(({ aloneMs, atomicMs }) => atomicMs / aloneMs))
}

export function atomicTargets({ loads }: AtomicRun): readonly Target[] {
  const measured = Math.max(...Object.values(loads).map((rounds) => ratiosOf(rounds).median))
  return [
    {
      what: 'Latency of an atomic commit ÷ its upsert alone, highest of the loads',
      bound: ['≤', 1.2],
      measured,
    },
  ]
}

export function renderAtomic({ loads, calls }: AtomicRun): string {
  const rows = Object.entries(loads).map(([name, rounds]) => {
    const latency = (figure: keyof AtomicRound): string =>
      short(summarize(rounds.map((round) => round[figure])).median)
    const { median, min, max } = ratiosOf(rounds)
    return [name, latency('atomicMs'), latency('aloneMs'), short(median), `${short(min)} to ${short(max)}`]
  })
  const headings = ['Load', 'Commit, ms', 'Upsert, ms', 'Ratio', 'Range']
  return `${table(headings, rows)}\nMedians of ${Object.values(loads)[0]?.length} rounds of ${calls} calls each.\n`
}
