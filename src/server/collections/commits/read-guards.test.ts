import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { DataType } from '../../../collections/schema.ts'
import { isGuard } from './read-guards.ts'

const fields = [
  { id: 100, type: DataType.int64 },
  { id: 101, type: DataType.floatVector },
]
const collection = { schema: { fields } } as unknown as Collection

test('a guard is accepted only if replicas can evaluate its watches', () => {
  const watch = { fields: [100], hashes: [0, 2 ** 32 - 1] }
  assert(isGuard([1, 1, [watch]], collection))
  assert(isGuard([1, 1, 'all'], collection))
  const changes = [
    { fields: [101] },
    { fields: [7] },
    { fields: [] },
    { hashes: [-1] },
    { hashes: [1n] },
    { hashes: 'all' },
  ]
  for (const change of changes) assert(!isGuard([1, 1, [{ ...watch, ...change }]], collection))
  for (const guard of [undefined, [1, 0, []], [1, 1.5, []], [1, 1, 'any'], [1, 1, [null]]])
    assert(!isGuard(guard, collection))
})
