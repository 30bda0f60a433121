import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type Batch, shareOf, WIDE_SETS } from './data-set.ts'
import { findTruth, recallOf } from './ground-truth.ts'
import {
  columnsOf,
  conditionOf,
  FORMS,
  INDEXINGS,
  isTenantRow,
  TENANT_PERCENTS,
  valuesOf,
} from './tenant-filters.ts'

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, at) => from + at)

/** Row n is the point (n, n). */
function diagonal(from: number, to: number): Batch {
  const vectors = range(from, to).map((row) => Float32Array.of(row, row))
  return { from, vectors, matrix: Float32Array.from(vectors.flatMap((vector) => [...vector])) }
}

describe('ground truth', () => {
  const batches = [diagonal(0, 100), diagonal(100, 300)]

  it('spans batches and keeps a tie with the tenth row', () => {
    const truth = findTruth(batches, [Float32Array.of(100, 100)], 'all')
    assert.deepEqual(
      truth[0]?.toSorted((left, right) => left - right),
      range(95, 106),
    )
    assert.equal(recallOf(truth, [range(95, 105)], 'all'), 1)
    assert.equal(recallOf(truth, [range(96, 106)], 'all'), 1)
    assert.equal(recallOf(truth, [range(103, 110)], 'all'), 0.3)
    assert.throws(() => recallOf(truth, [[100, 100]], 'all'), /distinct/)
  })

  it('applies the filter, and rejects an answer that ignores it', () => {
    const truth = findTruth(batches, [Float32Array.of(0, 0)], 'filtered')
    assert.deepEqual(truth, [
      range(0, 300)
        .filter((row) => shareOf(row) < 10)
        .slice(0, 10),
    ])
    assert.throws(() => recallOf(truth, [range(0, 10)], 'filtered'), /filter/)
  })

  it("admits the rows that a store's columns and condition select, for each filter of a tenant", () => {
    const columns = columnsOf({ ...WIDE_SETS['wide-50k'], hasTenants: true })
    const rows = range(0, 5_000)
    const stored = rows.map((row) => valuesOf(columns, row))
    for (const percent of TENANT_PERCENTS)
      for (const search of [0, 1, 1_999]) {
        const admitted = rows.filter((row) => isTenantRow(percent, row, search))
        assert(Math.abs(admitted.length - (rows.length * Number(percent)) / 100) <= 3)
        for (const form of FORMS)
          for (const indexing of INDEXINGS) {
            const { field, from, to } = conditionOf({ percent, form, indexing }, search)
            const values = stored.map((one) => one[field] as number)
            const selected = rows.filter(
              (row) => (values[row] as number) >= from && (values[row] as number) < (to ?? from + 1),
            )
            assert.deepEqual(selected, admitted)
            assert.equal(columns.find(({ name }) => name === field)?.isIndexed, indexing === 'indexed')
          }
      }
  })
})
