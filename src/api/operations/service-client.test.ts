import assert from 'node:assert/strict'
import { test } from 'node:test'
import { readWithNewFields } from './service-client.ts'

test('a read is repeated only if a field was added while it ran', async () => {
  for (const [nextFieldId, expected] of [
    [102, [102]],
    [103, [102, 103]],
  ] as const) {
    const call = { catalog: { known: { collections: [{ id: 7, nextFieldId }] } } }
    const used: number[] = []
    const result = await readWithNewFields(
      call as never,
      { id: 7, nextFieldId: 102 } as never,
      async (_, collection) => used.push(collection.nextFieldId),
    )
    assert.deepEqual([used, result], [expected, expected.length])
  }
})
