/** Pages by `offset` through a real graph index, on uniform vectors, where a shallow search misses neighbours. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Hit, open } from '../../../src/index.ts'

const DIMENSION = 96
const ROWS = 12_000

let state = 1
function random(): number {
  state = (state * 48_271) % 2_147_483_647
  return state / 2_147_483_647
}
const vector = (): Float32Array => Float32Array.from({ length: DIMENSION }, () => random() - 0.5)
const text = (): string => Array.from({ length: 8 }, () => `w${Math.floor(random() * 40)}`).join(' ')

async function assertPages(
  count: number,
  limit: number,
  read: (offset: number) => Promise<Hit[]>,
): Promise<void> {
  const ids = new Set()
  for (let page = 0; page < count; page++) {
    const hits = await read(page * limit)
    assert.deepEqual(
      hits,
      hits.toSorted((left, right) => right.score - left.score),
    )
    for (const { id, row } of hits) {
      assert.equal(typeof row['text'], 'string')
      ids.add(id)
    }
  }
  assert.equal(ids.size, count * limit)
}

test('dense and hybrid pages repeat no row', { timeout: 500_000 }, async () => {
  await using db = await open({ dataDir: ':memory:', onLog: () => {} })
  const rows = await db.tables.create('rows', { dimension: DIMENSION, analyzer: 'standard' })
  await rows.insert(Array.from({ length: ROWS }, (_, id) => ({ id, vector: vector(), text: text() })))
  const queries = Array.from({ length: 5 }, () => [vector(), text()] as const)
  while ((await rows.explain({ search: vector(), ef: 10 })).rowsExamined > 100) await sleep(100)
  for (const query of queries) {
    await assertPages(10, 10, (offset) => rows.search(query[0], { limit: 10, offset, ef: 10 }))
    await assertPages(5, 20, (offset) => rows.hybridSearch(query, { limit: 20, offset }))
    await assertPages(5, 20, (offset) => rows.hybridSearch(query, { limit: 20, offset, weights: [1, 0.2] }))
  }
})
