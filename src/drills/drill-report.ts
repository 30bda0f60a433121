/** The result of a drill: a table with one column per kind of standby, and whether the drill passed. */
import { renderColumns } from '../cli-support/columns.ts'
import type { Audit, DrillPlan, Round, Standby } from './drill-plan.ts'

export type StandbyResult = {
  readonly standby: Standby
  readonly rounds: readonly Round[]
  /** The data loaded before the first round, checked after the last. */
  readonly preloaded: Audit
}

const TIMES = [
  ['failure detected', 'detectedMs'],
  ['leader elected', 'electedMs'],
  ['backup restored', 'restoredMs'],
  ['process serving', 'startedMs'],
  ['key write gap', 'keyGapMs'],
  ['insert gap', 'insertGapMs'],
  ['search gap', 'searchGapMs'],
  ['rejoin after repair', 'rejoinMs'],
] as const
const COUNTS = [
  ['requests', 'requests'],
  ['retried attempts', 'retries'],
  ['failed requests', 'failed'],
  ['lost writes', 'lostWrites'],
  ['doubled writes', 'doubledWrites'],
] as const

/**
 * A drill passes if no request failed and no write was duplicated or lost. A `cold` or `follow` standby may lose the writes
 * made after its backup or last archive upload.
 */
export function hasPassed(results: readonly StandbyResult[]): boolean {
  return results.every(
    (result) =>
      total(result, 'failed') + total(result, 'doubledWrites') === 0 &&
      (result.standby === 'cold' || result.standby === 'follow'
        ? result.preloaded.lostWrites
        : total(result, 'lostWrites')) === 0,
  )
}

export function renderReport(plan: DrillPlan, results: readonly StandbyResult[]): string {
  const rows = [
    ...TIMES.map(([label, name]) => [
      label,
      ...results.map(({ rounds }) => showTimes(rounds.flatMap((round) => round[name] ?? []))),
    ]),
    ...COUNTS.map(([label, name]) => [label, ...results.map((result) => String(total(result, name)))]),
  ].filter(([, ...cells]) => cells.some((cell) => cell !== '-'))
  const notes = {
    hot: `three replicas; ${plan.fault} of the ${plan.target.replace('-', ' ')}`,
    warm: 'one node, killed and restarted on its disk',
    cold: 'one node, killed and restored from a backup; later writes are lost',
    follow: 'one node, killed and replaced by a standby that follows its archive; unarchived writes are lost',
  }
  return [
    renderColumns(['', ...results.map(({ standby }) => standby.toUpperCase())], rows),
    ...results.map(({ standby }) => `${standby}: ${notes[standby]}`),
    ...(plan.rounds > 1 ? [`Times are p50 / p99 / max of ${plan.rounds} rounds; counts are totals.`] : []),
    hasPassed(results) ? 'PASSED\n' : 'FAILED: a request failed, or a write was lost or doubled\n',
  ].join('\n')
}

/** The percentile by the nearest-rank method. */
export function percentile(values: readonly number[], share: number): number {
  return values.toSorted((left, right) => left - right)[Math.ceil(values.length * share) - 1] as number
}

/** Formats a size in the decimal units of `--data 5GB`, with three significant digits. */
export function showDataSize(bytes: number): string {
  const units = ['B', 'KB', 'MB', 'GB', 'TB']
  const rounded = Number(bytes.toPrecision(3))
  const power = Math.max(
    0,
    units.findLastIndex((_, at) => rounded >= 1_000 ** at),
  )
  return `${rounded / 1_000 ** power} ${units[power]}`
}

function showTimes(values: readonly number[]): string {
  if (values.length === 0) return '-'
  const shares = values.length === 1 ? [1] : [0.5, 0.99, 1]
  return `${shares.map((share) => Math.round(percentile(values, share))).join(' / ')} ms`
}

function total({ rounds, preloaded }: StandbyResult, name: (typeof COUNTS)[number][1]): number {
  const before = name === 'lostWrites' || name === 'doubledWrites' ? preloaded[name] : 0
  return rounds.reduce((sum, round) => sum + round[name], before)
}
