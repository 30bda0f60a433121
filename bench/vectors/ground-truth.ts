/** Exact nearest neighbours by brute force, independent of every store, and the recall of a store's answers. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import {
  type Batch,
  cachePath,
  type DataSet,
  LIMIT,
  PERCENTS,
  readBatches,
  readQueries,
  type Scope,
  shareOf,
  writeCache,
} from './data-set.ts'
import { isTenantRow, type TenantFilter } from './tenant-filters.ts'

/** For each query, the `LIMIT` nearest rows and any that tie with the last. */
export type Truth = readonly (readonly number[])[]

type Neighbour = { readonly row: number; readonly distance: number }

export function readTruth(data: DataSet, scope: Scope | TenantFilter): Truth {
  const name = typeof scope === 'string' ? scope : `tenants-${scope.percent}`
  const path = cachePath(`${data.source}-${data.rows}${scope === 'all' ? '' : `-${name}`}.json`)
  if (!existsSync(path))
    writeCache(path, JSON.stringify(findTruth(readBatches(data), readQueries(data), scope)))
  return JSON.parse(readFileSync(path, 'utf8')) as Truth
}

export function findTruth(
  batches: Iterable<Batch>,
  queries: readonly Float32Array[],
  scope: Scope | TenantFilter,
): Truth {
  const nearest = queries.map((): Neighbour[] => [])
  for (const batch of batches)
    for (const [at, query] of queries.entries())
      addNearest(nearest[at] as Neighbour[], query, batch, (row) => admits(scope, row, at))
  return nearest.map((neighbours) => neighbours.map(({ row }) => row))
}

function admits(scope: Scope | TenantFilter, row: number, query: number): boolean {
  return typeof scope === 'string' ? shareOf(row) < PERCENTS[scope] : isTenantRow(scope.percent, row, query)
}

function addNearest(
  nearest: Neighbour[],
  query: Float32Array,
  { from, vectors }: Batch,
  isAdmitted: (row: number) => boolean,
): void {
  const cutoff = (): number => nearest[LIMIT - 1]?.distance ?? Number.POSITIVE_INFINITY
  let bound = cutoff()
  for (let at = 0; at < vectors.length; at++) {
    if (!isAdmitted(from + at)) continue
    const distance = boundedDistance(query, vectors[at] as Float32Array, bound)
    if (distance > bound) continue
    nearest.push({ row: from + at, distance })
    nearest.sort((left, right) => left.distance - right.distance)
    bound = cutoff()
    while ((nearest.at(-1) as Neighbour).distance > bound) nearest.pop()
  }
}

/** The squared distance, or a partial sum as soon as that exceeds `bound`. */
function boundedDistance(left: Float32Array, right: Float32Array, bound: number): number {
  let sum = 0
  for (let at = 0; at < left.length && sum <= bound; at++) {
    const difference = (left[at] as number) - (right[at] as number)
    sum += difference * difference
  }
  return sum
}

/** Throws if an answer has too many rows, a duplicate, or a row that the filter excludes. */
export function recallOf(truth: Truth, answers: Truth, scope: Scope | TenantFilter): number {
  assert.equal(answers.length, truth.length)
  let found = 0
  for (const [at, rows] of answers.entries()) {
    assert(
      rows.length <= LIMIT && new Set(rows).size === rows.length,
      `expected up to ${LIMIT} distinct rows`,
    )
    assert(
      rows.every((row) => admits(scope, row, at)),
      'a row does not match the filter',
    )
    found += rows.filter((row) => truth[at]?.includes(row)).length
  }
  return found / (answers.length * LIMIT)
}
