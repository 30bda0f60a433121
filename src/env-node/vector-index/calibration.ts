/**
 * Measures how many candidates a graph must examine to find the ten nearest rows. Searches without an `ef` use the result.
 *
 * Stored vectors are easier than real queries, because the graph links them to their neighbours. Each probe is therefore a stored
 * vector, displaced towards an unrelated one by the radius of its neighbourhood. In data without clusters, that moves it towards the
 * well-connected centre, so the stored vectors are probed too, with a stricter target. A wide search supplies the true neighbours,
 * so the cost hardly grows with the index. docs/internals/design/collections/vector-records.md compares the probes with held-out queries.
 *
 * Failure model: rows that the wide search also misses go unnoticed; self-search.ts detects unreachable ones.
 */
import type { IndexMetric, IndexShape, NearestIndex } from '../../env/nearest-index.ts'
import { product } from './product-space.ts'

const PROBES_MAX = 200
const NEIGHBOURS = 10
/** A higher target would depend on the few probes that get stuck in another cluster. The margin supplies the remaining recall. */
const DISPLACED_RECALL_MIN = 0.96
const MARGIN_FACTOR = 2
const STORED_RECALL_MIN = 0.995
const EXPANSION_MAX = 896
/** Steps of √2. */
const EXPANSIONS = [28, 40, 56, 80, 112, 160, 224, 320, 448, 640, EXPANSION_MAX]
/** Bounds the reference search for stored vectors, relative to the result for displaced ones. */
const STORED_FACTOR_MAX = 4
/** Multiples of the golden ratio pair the vectors without aligning with periodic patterns in the data. */
const PAIRING_STEP = (Math.sqrt(5) - 1) / 2
/** As shares of the way to the other vector. The minimum moves a vector away from its duplicates. */
const DISPLACEMENT_MIN = 0.25
const DISPLACEMENT_MAX = 0.5
const RECALIBRATION_GROWTH = 1.25

/** Returns the distances of a query's nearest rows in ascending order, or none if the index declines the query. */
type Lookup = (query: Float32Array, expansion: number) => Float32Array

/** The result depends only on the graph and on `sample`, which holds some of its vectors. */
export function calibrate(
  index: Pick<NearestIndex, 'search'>,
  { metric }: IndexShape,
  sample: readonly Float32Array[],
): number {
  const sign = metric === 'IP' || metric === 'COSINE' ? -1 : 1
  const lookUp: Lookup = (query, expansion) =>
    index.search(query, NEIGHBOURS, expansion).scores.map((score) => sign * score)
  const vectorAt = (share: number): Float32Array => sample[Math.floor(share * sample.length)] as Float32Array
  const length = Math.min(PROBES_MAX, sample.length)
  const stored = Array.from({ length }, (_, probe) => vectorAt(probe / length))
  const displaced = stored.map((vector, probe) => {
    const other = vectorAt(((probe + 1) * PAIRING_STEP) % 1)
    const share = displacementOf(lookUp(vector, EXPANSIONS[0] as number), distanceOf(metric, vector, other))
    return vector.map((value, at) => (1 - share) * value + share * (other[at] as number))
  })
  const measured = lowestSufficient(lookUp, displaced, DISPLACED_RECALL_MIN, EXPANSIONS)
  const least = Math.min(EXPANSION_MAX, MARGIN_FACTOR * measured)
  const higher = EXPANSIONS.filter((one) => one >= least && one <= STORED_FACTOR_MAX * least)
  return lowestSufficient(lookUp, stored, STORED_RECALL_MIN, higher)
}

/** The radius of a vector's neighbourhood, as a share of the way to another vector. All metrics behave like squared lengths. */
function displacementOf(neighbours: Float32Array, otherDistance: number): number {
  const [own = 0] = neighbours
  const radius = (neighbours.at(-1) ?? own) - own
  const share = otherDistance > own ? Math.sqrt(radius / (otherDistance - own)) : DISPLACEMENT_MAX
  return Math.min(DISPLACEMENT_MAX, Math.max(DISPLACEMENT_MIN, share))
}

/** In the unit of `Lookup`. */
function distanceOf(metric: IndexMetric, left: Float32Array, right: Float32Array): number {
  if (metric === 'IP') return -product(left, right)
  const [leftSquare, rightSquare] = [product(left, left), product(right, right)]
  if (metric === 'COSINE') return -product(left, right) / (Math.sqrt(leftSquare * rightSquare) || 1)
  return leftSquare + rightSquare - 2 * product(left, right)
}

/** The first of `expansions` that finds `recallMin` of the rows that the last finds. */
function lowestSufficient(
  lookUp: Lookup,
  probes: readonly Float32Array[],
  recallMin: number,
  expansions: readonly number[],
): number {
  const widest = expansions.at(-1) as number
  if (expansions.length === 1) return widest
  let pending = probes
    .map((query) => ({ query, best: lookUp(query, widest) }))
    .filter(({ best }) => best.length > 0)
  const missedMax = (1 - recallMin) * NEIGHBOURS * pending.length
  for (const expansion of expansions.slice(0, -1)) {
    const missed = pending.map(({ query, best }) => {
      const found = lookUp(query, expansion)
      // A search scans if the index declines its query, and then misses nothing.
      if (found.length === 0) return 0
      // Compare distances instead of rows, because rows can tie.
      return best.length - found.filter((distance) => distance <= (best.at(-1) as number)).length
    })
    if (missed.reduce((sum, count) => sum + count, 0) <= missedMax) return expansion
    pending = pending.filter((_, at) => (missed[at] as number) > 0)
  }
  return widest
}

/** An extended index keeps the result of its base until its size passes a power of `RECALIBRATION_GROWTH`. */
export function isCalibrationDue(baseCount: number, count: number): boolean {
  const stepOf = (size: number): number => Math.floor(Math.log(size) / Math.log(RECALIBRATION_GROWTH))
  return stepOf(count) > stepOf(baseCount)
}
