/** The measurements of a run by round, and their summaries: medians with ranges, and ratios within a round. */
import assert from 'node:assert/strict'

/** CPU times are per call. */
export const FIGURE_TITLES = {
  perSecond: 'Per second',
  cpuUs: 'Total CPU time, µs',
  serverUs: 'Server CPU time, µs',
  clientUs: 'Client CPU time, µs',
  p50Ms: 'p50, ms',
  p99Ms: 'p99, ms',
  maxMs: 'Maximum, ms',
  gapMs: 'Gap, ms',
  memoryMib: 'Memory, MiB',
  attempts: 'Attempts',
  poolSize: 'Pool size',
} as const
export type Figure = keyof typeof FIGURE_TITLES

/** One store in one round. */
export type Figures = Readonly<Partial<Record<Figure, number>>>
/** The rounds of one load, by store. */
export type StoreRounds = Readonly<Record<string, readonly Figures[]>>
/** By the title of the load. */
export type Loads = Readonly<Record<string, StoreRounds>>
export type Summary = { readonly median: number; readonly min: number; readonly max: number }

export function summarize(values: readonly number[]): Summary {
  assert(values.length > 0)
  const sorted = values.toSorted((left, right) => left - right)
  const [low, high] = [sorted[(sorted.length - 1) >>> 1], sorted[sorted.length >>> 1]]
  return {
    median: ((low as number) + (high as number)) / 2,
    min: sorted[0] as number,
    max: sorted.at(-1) as number,
  }
}

/** Empty if the figure was not measured. */
export function valuesOf(rounds: readonly Figures[] | undefined, figure: Figure): number[] {
  return (rounds ?? []).flatMap((figures) => figures[figure] ?? [])
}

/** Null if there are no values. */
export function medianOf(values: readonly number[]): number | null {
  return values.length === 0 ? null : summarize(values).median
}

/** Summarises the ratios within each round. Returns null if either side was not measured. */
export function ratioByRound(ours: readonly number[], theirs: readonly number[]): Summary | null {
  if (ours.length === 0 || theirs.length === 0) return null
  assert.equal(ours.length, theirs.length, 'a ratio needs the same rounds on both sides')
  return summarize(ours.map((value, round) => value / (theirs[round] as number)))
}
