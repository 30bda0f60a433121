/** The results of connect.ts as a table and as targets. */

import type { RunRecord } from '../results.ts'
import { short, table } from './markdown.ts'
import { summarize } from './rounds.ts'
import type { Target } from './targets.ts'

/** CPU time is per call. */
export type CallFigures = { readonly perSecond: number; readonly clientUs: number; readonly serverUs: number }
export type ConnectRound = Readonly<Record<'connect' | 'other', CallFigures>>

export type ConnectRun = RunRecord & {
  readonly measureMs: number
  /** The rounds of each load. */
  readonly loads: Readonly<Record<string, readonly ConnectRound[]>>
}

function median(rounds: readonly ConnectRound[], figure: (round: ConnectRound) => number): number {
  return summarize(rounds.map(figure)).median
}

function rateRatio({ connect, other }: ConnectRound): number {
  return connect.perSecond / other.perSecond
}

export function connectTargets({ loads }: ConnectRun): readonly Target[] {
  return ['get', 'set'].flatMap((call) => {
    const ratios = Object.entries(loads).flatMap(([name, rounds]) =>
      name.startsWith(call) ? [median(rounds, rateRatio)] : [],
    )
    const what = `\`${call}\` through \`connect()\` ÷ ioredis, lowest of the loads`
    return ratios.length === 0 ? [] : [{ what, bound: ['≥', 0.9], measured: Math.min(...ratios) }]
  })
}

export function renderConnect({ loads, measureMs }: ConnectRun): string {
  const rows = Object.entries(loads).map(([name, rounds]) => {
    const pair = (figure: keyof CallFigures): string =>
      (['connect', 'other'] as const)
        .map((side) => short(median(rounds, (round) => round[side][figure])))
        .join(' / ')
    return [name, pair('perSecond'), short(median(rounds, rateRatio)), pair('clientUs'), pair('serverUs')]
  })
  const headings = ['Load', 'Calls per second', 'Ratio', 'Client CPU time, µs', 'Server CPU time, µs']
  const rounds = `${Object.values(loads)[0]?.length} rounds of ${measureMs / 1_000} s`
  return `${table(headings, rows)}\nEach pair is \`connect()\` / the other client. Medians of ${rounds}.\n`
}
