/** The measurements of a run by round, and their summaries: medians with ranges, and ratios within a round. */
import assert from 'node:assert/strict'
import type { LoadTest } from '../../src/cli/bench/resp-requests.ts'
import type { LoadFigures } from '../load/load-task.ts'
import type { SubjectName } from '../stores/subjects.ts'

export type Cell = { readonly subject: SubjectName; readonly test: LoadTest; readonly pipeline: number }
export type Figure = 'requestsPerSecond' | 'p50Ms' | 'p99Ms' | 'maxMs' | 'cpuUsPerRequest' | 'residentMib'
export type Summary = { readonly median: number; readonly min: number; readonly max: number }

export type RoundFigures = Pick<LoadFigures, Figure>
export type SavedRounds = Readonly<Record<string, readonly RoundFigures[]>>

export class Rounds {
  readonly #figures: Map<string, readonly RoundFigures[]>

  constructor(saved: SavedRounds = {}) {
    this.#figures = new Map(Object.entries(saved))
  }

  /** Rounds must be added in order, with each cell once per round. */
  add(
    cell: Cell,
    { requestsPerSecond, p50Ms, p99Ms, maxMs, cpuUsPerRequest, residentMib }: RoundFigures,
  ): void {
    const figures = { requestsPerSecond, p50Ms, p99Ms, maxMs, cpuUsPerRequest, residentMib }
    this.#figures.set(keyOf(cell), [...(this.#figures.get(keyOf(cell)) ?? []), figures])
  }

  /** Null when the cell was not measured. */
  summary(cell: Cell, figure: Figure): Summary | null {
    const found = this.#figures.get(keyOf(cell))
    return found === undefined ? null : summarize(found.map((figures) => figures[figure]))
  }

  /** Summarises the ratios within each round. Returns null if either side was not measured. */
  ratio(cell: Cell, against: SubjectName, figure: Figure): Summary | null {
    const ours = this.#figures.get(keyOf(cell))
    const theirs = this.#figures.get(keyOf({ ...cell, subject: against }))
    if (ours === undefined || theirs === undefined) return null
    assert.equal(ours.length, theirs.length)
    return summarize(ours.map((figures, round) => figures[figure] / (theirs[round] as RoundFigures)[figure]))
  }

  /** The highest latency of all rounds. */
  worstMs(cell: Cell): number | null {
    const found = this.#figures.get(keyOf(cell))
    return found === undefined ? null : Math.max(...found.map(({ maxMs }) => maxMs))
  }

  toJSON(): SavedRounds {
    return Object.fromEntries(this.#figures)
  }
}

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

function keyOf({ subject, test, pipeline }: Cell): string {
  return `${test}/${pipeline}/${subject}`
}
