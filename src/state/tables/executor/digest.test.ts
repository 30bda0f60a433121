import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeField } from '../../../../test/support/tables/arbitrary-rows.ts'
import { DataType } from '../columns/schema.ts'
import { type Cell, toColumn } from '../values/cells.ts'
import { digestOf, isDigestOf, previewedReadOf } from './digest.ts'
import type { TableLayout } from './table.ts'

const COMPARED = { fields: [100], dynamicKeys: null, offset: 0 }
const LONG = 'é'.repeat(20_000)
const MANY = Array.from({ length: 20_000 }, (_, at) => `row ${at}`)

test('results have the same digest exactly if they have the same cells', () => {
  const results: readonly (readonly [DataType, Cell[][]])[] = [
    [DataType.double, [[0], [-0], [null], [0.5], [2 ** 32], [1, 2], [2, 1]]],
    [DataType.int64, [[1], [2 ** 53 - 1], [2n ** 60n], [2n ** 60n + 1n]]],
    [DataType.varChar, [[''], [null], ['ab', 'c'], ['a', 'bc'], [`${LONG}a`], [`${LONG}b`]]],
    [DataType.varChar, [MANY, MANY.with(0, 'other'), MANY.with(-1, 'other')]],
    [DataType.bytes, [[Uint8Array.of(1)], [Uint8Array.of(1, 0)], [new Uint8Array(20_000)]]],
    [DataType.array, [[[]], [null], [[1], [2, 3]], [[1, 2], [3]]]],
  ]
  for (const [type, all] of results) {
    const field = makeField(
      100,
      'value',
      type,
      type === DataType.array ? { elementType: DataType.int64 } : {},
    )
    const table = { id: 1, bySlot: [field] } as unknown as TableLayout
    for (const cells of all) {
      const digest = digestOf(table, COMPARED, [
        { result: cells.length, rows: { count: cells.length, values: [cells] } },
      ])
      assert(digest.length <= 88)
      for (const other of all) {
        const rows = { count: other.length, values: [toColumn(field, other)] }
        assert.equal(isDigestOf(digest, table, COMPARED, [{ result: other.length, rows }]), other === cells)
      }
    }
  }
})

test('only the digest of a versioned read names a view', () => {
  const table = { id: 1 } as TableLayout
  const version = { view: 2 ** 52 + 1, sequence: 7 }
  assert.deepEqual(previewedReadOf(digestOf(table, undefined, [{ result: 3 }], version)), {
    ...version,
    count: 3,
  })
  assert.equal(previewedReadOf(digestOf(table, undefined, [{ result: 3 }])), null)
  assert.equal(previewedReadOf(''), null)
})
