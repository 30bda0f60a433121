/**
 * Measures how many more candidates an index must examine to find its own vectors. An HNSW graph can have regions that ordinary
 * searches do not reach. The check runs in short steps, because it shares a thread with searches.
 */

import { SELF_RECALL_MIN } from '../../../env/nearest-index.ts'
import { isCloser } from '../../../state/tables/distance/metric.ts'
import { toNumbers } from '../../../state/tables/distance/to-numbers.ts'
import type { Segment } from '../../../state/tables/view/segment.ts'
import type { Graph } from '../view-messages.ts'
import { sampleOf } from './index-contents.ts'
import { innerProduct, sharedOffset } from './shared-offset.ts'

const SAMPLE_ROWS_MAX = 1_000
/** A healthy index finds its own vectors with this many candidates. */
const BASE_EXPANSION = 200
const FACTORS = [1, 4, 16]
/** The work of one step, in searches at the base expansion. */
const STEP_SEARCHES = 25
/**
 * The number of leading candidates to compare. Candidates are sorted best first, so any row that scores better than the
 * query's own row is among them.
 */
const COMPARED_CANDIDATES = 20

/** Returns the rows that an index proposes when it examines `expansion` candidates, best first. */
type Lookup = (query: Float32Array, expansion: number) => Uint32Array

export class RecallCheck {
  readonly #lookUp: Lookup
  readonly #segment: Segment
  readonly #graph: Graph
  readonly #sample: Uint32Array
  /**
   * For the inner product metric, the shared offset that the check subtracts from a vector to form its query. Null if there
   * is none.
   */
  readonly #offset: Float64Array | null
  /** The expansion factors that are not yet ruled out, ascending. */
  readonly #factors: number[]
  #isSuspect: boolean
  #pending: number[]
  #missed: number[] = []

  /**
   * `rows` are the rows in the index. `selfRecall` is the recall that the index builder measured at the base expansion, if
   * known.
   */
  constructor(lookUp: Lookup, segment: Segment, graph: Graph, rows: Uint32Array, selfRecall: number | null) {
    const isSuspect = selfRecall !== null && selfRecall < SELF_RECALL_MIN
    this.#lookUp = lookUp
    this.#segment = segment
    this.#graph = graph
    this.#isSuspect = isSuspect
    this.#factors = FACTORS.slice(isSuspect ? 1 : 0)
    this.#sample = sampleOf(rows, SAMPLE_ROWS_MAX)
    this.#offset =
      graph.metric === 'IP' ? sharedOffset(this.#numbersOf(this.#sample), graph.field.dimension) : null
    // Trust the builder's recall only if the vectors share no offset. If the build's first sample missed the offset, the index is
    // not centred and that recall is meaningless.
    const isProven = selfRecall !== null && !isSuspect && this.#offset === null
    this.#pending = isProven ? [] : [...this.#sample]
  }

  get isDone(): boolean {
    return this.#pending.length === 0 || this.#factors.length === 0
  }

  /** The factor by which searches multiply their expansion. Null: they must scan the segment. */
  get expansionFactor(): number | null {
    return this.#isSuspect && !this.isDone ? null : (this.#factors[0] ?? null)
  }

  step(): void {
    for (let work = 0; work < STEP_SEARCHES && !this.isDone;) {
      const factor = this.#factors[0] as number
      const row = this.#pending.pop() as number
      work += factor
      if (!this.#finds(row, BASE_EXPANSION * factor)) this.#missed.push(row)
      if (1 - this.#missed.length / this.#sample.length >= SELF_RECALL_MIN) continue
      this.#isSuspect = true
      this.#factors.shift()
      this.#pending.push(...this.#missed)
      this.#missed = []
    }
  }

  /**
   * Whether a search for the row's vector finds the row, or another that scores at least as well: vectors may be equal, and
   * a longer one has a larger inner product.
   */
  #finds(row: number, expansion: number): boolean {
    const { field, metric } = this.#graph
    const table = this.#segment.vectorsOf(field.id)?.table
    if (table === undefined) return true
    if (this.#offset !== null) return this.#findsWithoutOffset(row, expansion, this.#offset)
    const own = Uint32Array.of(row)
    const vector = table.gather(own)
    const rows = this.#lookUp(toNumbers(field.type, vector), expansion)
    // A lookup without candidates counts as a success, because a search then scans the segment.
    if (rows.length === 0 || rows.includes(row)) return true
    const [ownScore = 0] = table.scores(metric, vector, own)
    return table.scores(metric, vector, rows).some((score) => !isCloser(metric, ownScore, score))
  }

  #findsWithoutOffset(row: number, expansion: number, offset: Float64Array): boolean {
    const vector = this.#numbersOf(Uint32Array.of(row))
    const query = vector.map((value, at) => value - (offset[at] as number))
    const rows = this.#lookUp(query, expansion)
    if (rows.length === 0 || rows.includes(row)) return true
    const ownScore = innerProduct(query, vector)
    return rows
      .subarray(0, COMPARED_CANDIDATES)
      .some((other) => innerProduct(query, this.#numbersOf(Uint32Array.of(other))) >= ownScore)
  }

  #numbersOf(rows: Uint32Array): Float32Array {
    const { id, type } = this.#graph.field
    return toNumbers(type, this.#segment.vectorsOf(id)?.table.gather(rows) ?? new Uint8Array())
  }
}
