/** Bulk clients on real nodes: requests and replies beyond the memory budget slow down and do not fail. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CASES } from '../../../bench/overload/cases.ts'
import { open } from '../../../src/index.ts'
import { temporaryDirectory } from '../holdfast-process.ts'
import { REST_LOGIN, REST_PATH, startLimitedNode } from '../limited-node.ts'
import { succeeded } from '../milvus-client.ts'

const MIB = 1024 * 1024

test('Redis pipelines', { timeout: 180_000 }, async (t) => {
  const node = await startLimitedNode(t, ['--max-client-memory=128MiB'], { hasPassword: false })
  const endpoint = { host: '127.0.0.1', port: node.port('redis') }
  const counts = { incr: 10_000, scripts: 10_000, 'large-gets': 300, 'write-first': 20_000 }
  for (const [name, count] of Object.entries(counts))
    await t.test(name, async () => assert.deepEqual(await CASES[name]?.run(endpoint, count), []))
  assert.equal(await node.refusals('redis', 'max-client-memory'), 0)
})

test('concurrent gRPC and REST requests beyond the memory budget', { timeout: 180_000 }, async (t) => {
  const node = await startLimitedNode(t, ['--max-client-memory=32MiB'])
  const [milvus, collection_name] = [node.milvus(), 'wide']
  t.after(() => milvus.closeConnection())
  await succeeded(milvus.createCollection({ collection_name, dimension: 2 }))
  const rowsOf = (call: number, text: string, count: number) =>
    Array.from({ length: count }, (_, at) => ({ id: call * 10 + at, vector: [1, 1], text }))
  const insert = (call: number, text: string, count: number): Promise<unknown> =>
    succeeded(milvus.insert({ collection_name, data: rowsOf(call, text, count) }))
  await Promise.all(Array.from({ length: 100 }, (_, call) => insert(call, 'x'.repeat(50_000), 10)))
  await Promise.all(Array.from({ length: 400 }, (_, call) => insert(100 + call, 'x', 1)))
  const counted = await milvus.query({ collection_name, output_fields: ['count(*)'], consistency_level: 0 })
  assert.equal(Number(counted.data[0]?.['count(*)']), 1_400)
  const body = '{}'.padEnd(3 * MIB)
  const posts = Array.from({ length: 30 }, () => node.fetch('milvus', REST_PATH, REST_LOGIN, body))
  assert.deepEqual(new Set((await Promise.all(posts)).map(({ status }) => status)), new Set([200]))
  assert.equal(await node.refusals('milvus', 'max-client-memory'), 0)
})

test('100,000 library calls that are not awaited succeed in order', { timeout: 180_000 }, async (t) => {
  const db = await open({ dataDir: await temporaryDirectory(t) })
  try {
    const counts = await Promise.all(Array.from({ length: 100_000 }, () => db.keys.increment('n')))
    assert.equal(
      counts.findIndex((count, at) => count !== at + 1),
      -1,
    )
  } finally {
    await db.close()
  }
})
