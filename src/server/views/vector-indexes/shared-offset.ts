/**
 * Detects vectors that share an offset much larger than their differences. Under IP, every such vector has the same few nearest
 * neighbours, so a graph can answer queries near the offset and still miss the best rows of every other query.
 */

/** The mean vector counts as an offset if it accounts for at least this fraction of the vectors' squared length. */
const OFFSET_SHARE_MIN = 0.8

/** Returns the mean of the concatenated `vectors`, or null if it is too small to count as an offset. */
export function sharedOffset(vectors: Float32Array, dimension: number): Float64Array | null {
  const count = vectors.length / dimension
  if (count === 0) return null
  const mean = new Float64Array(dimension)
  for (let at = 0; at < vectors.length; at++)
    mean[at % dimension] = (mean[at % dimension] as number) + (vectors[at] as number) / count
  return innerProduct(mean, mean) * count > OFFSET_SHARE_MIN * innerProduct(vectors, vectors) ? mean : null
}

export function innerProduct(left: ArrayLike<number>, right: ArrayLike<number>): number {
  let sum = 0
  for (let at = 0; at < left.length; at++) sum += (left[at] as number) * (right[at] as number)
  return sum
}
