/** The results of redis-types.ts as a table and as targets. */

import type { RunRecord } from '../results.ts'
import { short, table } from './markdown.ts'
import { summarize } from './rounds.ts'
import type { Target } from './targets.ts'

export const JOBS = 'BullMQ jobs'
const CPU_TARGET_COMMANDS = ['SADD', 'ZADD', 'LPUSH', 'XADD']

export type StoreName = 'holdfast' | 'kvrocks' | 'redis'
export type Sample = { readonly perSecond: number; readonly cpuUs: number }
type Round = Readonly<Record<StoreName, Sample>>

export type TypesRun = RunRecord & {
  readonly measureMs: number
  readonly syncsPerSecond: number
  /** The rounds of each load, by `loadName` or `JOBS`. */
  readonly loads: Readonly<Record<string, readonly Round[]>>
}

export function loadName(command: string, pipeline: number): string {
  return pipeline === 1 ? command : `${command}, pipeline ${pipeline}`
}

function median(run: TypesRun, load: string, figure: (round: Round, at: number) => number): number | null {
  const rounds = run.loads[load]
  return rounds === undefined ? null : summarize(rounds.map(figure)).median
}

function rateAgainst(run: TypesRun, load: string, store: StoreName): number | null {
  return median(run, load, (round) => round.holdfast.perSecond / round[store].perSecond)
}

/** Against SET with the same pipeline length. */
function cpuAgainstSet(run: TypesRun, load: string): number | null {
  const sets = run.loads[load.replace(/^\w+/, 'SET')]
  if (sets === undefined) return null
  return median(run, load, ({ holdfast }, at) => holdfast.cpuUs / (sets[at] as Round).holdfast.cpuUs)
}

export function typeTargets(run: TypesRun): readonly Target[] {
  return [
    ...CPU_TARGET_COMMANDS.map(
      (command): Target => ({
        what: `CPU time per ${command} ÷ SET`,
        bound: ['≤', 1.3],
        measured: cpuAgainstSet(run, command),
      }),
    ),
    { what: 'BullMQ jobs/s ÷ Redis `always`', bound: ['≥', 0.4], measured: rateAgainst(run, JOBS, 'redis') },
  ]
}

export function renderTypes(run: TypesRun): string {
  // SET is only the baseline here. The key benchmark compares it with the other stores.
  const rows = Object.keys(run.loads)
    .filter((load) => !load.startsWith('SET'))
    .map((load) => [
      load,
      ...[
        median(run, load, ({ holdfast }) => holdfast.perSecond),
        rateAgainst(run, load, 'kvrocks'),
        rateAgainst(run, load, 'redis'),
        median(run, load, ({ holdfast }) => holdfast.cpuUs),
        cpuAgainstSet(run, load),
      ].map(short),
    ])
  const headings = ['Load', 'Per second', '÷ Kvrocks', '÷ Redis `always`', 'CPU time, µs', 'CPU time ÷ SET']
  const rounds = `${run.loads[JOBS]?.length} rounds of ${run.measureMs / 1_000} s`
  return `${table(headings, rows)}\nMeasured with ${rounds}, on a disk that sustained ${short(run.syncsPerSecond)} syncs/s.\n`
}
