/** A data set as a table with columns for random and correlated filters. */
import type { Database } from '../../src/index.ts'
import { type DataSet, readBatches, shareOf } from './data-set.ts'

/** For each row, the percentile of its distance from the first row. A filter on it excludes the neighbourhood of most queries. */
export function distancePercentiles(data: DataSet): Uint8Array {
  const distances: number[] = []
  let first: Float32Array | undefined
  for (const { vectors } of readBatches(data))
    for (const vector of vectors) {
      first ??= vector
      let sum = 0
      for (let at = 0; at < vector.length; at++) sum += ((vector[at] as number) - (first[at] as number)) ** 2
      distances.push(sum)
    }
  const order = [...distances.keys()].sort(
    (left, right) => (distances[left] as number) - (distances[right] as number),
  )
  const percentiles = new Uint8Array(data.rows)
  for (const [rank, row] of order.entries()) percentiles[row] = (100 * rank) / data.rows
  return percentiles
}

/** Creates `items`. `random` and `correlated` run from 0 to 99, and the JSON field `meta` repeats both. */
export async function loadFilteredRows(
  db: Database,
  data: DataSet,
  metric: 'L2' | 'COSINE' | 'IP',
  onDisk = false,
): Promise<void> {
  const percentiles = distancePercentiles(data)
  const items = await db.tables.create('items', {
    dimension: data.dimension,
    metric,
    onDisk,
    schema: { random: 'integer', correlated: 'integer', meta: 'json' },
  })
  for (const { from, vectors } of readBatches(data))
    await items.insert(
      vectors.map((vector, at) => {
        const meta = { random: shareOf(from + at), correlated: percentiles[from + at] as number }
        return { id: from + at, vector, meta, ...meta }
      }),
    )
}
