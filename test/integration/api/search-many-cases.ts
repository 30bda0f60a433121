/** Several searches in one call. */
import assert from 'node:assert/strict'
import type { Cases } from './suite.ts'

const OPTIONS = {
  dimension: 2,
  metric: 'L2',
  analyzer: 'english',
  schema: { tenant: 'string', at: 'date' },
} as const
const ROWS = Array.from({ length: 60 }, (_, id) => ({
  id,
  tenant: `t${id % 3}`,
  at: new Date(id),
  text: id % 20 === 0 ? 'raft leaders' : `quorum ${id}`,
  vector: [id, id % 7],
}))

export const SEARCH_MANY_CASES: Cases = {
  async 'searchMany returns the hits of search for each query'(db) {
    const plain = await db.tables.create('many_plain', OPTIONS)
    const sharded = await db.tables.create('many_sharded', { ...OPTIONS, shardBy: 'tenant' })
    const vectors = [[59, 0], Float32Array.of(9, 0, 0, 9).subarray(1, 3), [30, 2], [59, 0]]
    const choices = [{}, { fields: [] }, { where: { tenant: 't1' }, limit: 30 }, { offset: 2, limit: 3 }]
    for (const table of [plain, sharded as unknown as typeof plain]) {
      await table.insert(ROWS)
      for (const queries of [vectors, ['leader', 'absent', 'quorum 7'], [[1, 1]], []])
        for (const options of choices)
          assert.deepEqual(
            await table.searchMany(queries, options),
            await Promise.all(queries.map((query) => table.search(query, options))),
          )
    }
    // With this limit, the gateway sends the queries to the view in several batches.
    const lists = await plain.searchMany(
      ROWS.map(({ vector }) => vector),
      { fields: ['at'], limit: 16_384 },
    )
    assert.deepEqual(
      lists.map((hits) => hits[0]?.row.at.getTime()),
      [...ROWS.keys()],
    )
  },

  async 'searchMany names the invalid query, and limits the size of a call'(db) {
    const table = await db.tables.create('many_invalid', OPTIONS)
    const refusals: [queries: unknown, code: string, message: RegExp][] = [
      ['raft', 'parameterInvalid', /^queries must be an array/],
      [[1, 2], 'parameterInvalid', /^queries\[0\] must be an array of numbers/],
      [[[1, 2], [1]], 'parameterInvalid', /^queries\[1\] has 1 dimensions/],
      [[[1, 2], 'raft'], 'parameterInvalid', /^queries\[1\] must be/],
      [Array.from({ length: 16_385 }, () => 'a'), 'parameterTooLarge', /16384 queries/],
      [['a', 'a'.repeat(2 ** 20)], 'parameterTooLarge', /bytes of query text/],
    ]
    for (const [queries, code, message] of refusals)
      await assert.rejects(table.searchMany(queries as never), { code, message })
    await assert.rejects(db.tables.get('many_missing').searchMany([]), { code: 'collectionNotFound' })
  },
}
