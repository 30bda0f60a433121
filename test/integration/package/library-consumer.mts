/**
 * A program that install.test.ts compiles and runs against the installed package. It must exit by itself, which shows
 * that closing a database leaves no handle open.
 */
import assert from 'node:assert/strict'
import { HoldfastError, open } from 'holdfast'

const dataDir = process.argv[2] ?? assert.fail('usage: library-consumer DATA_DIR')

{
  // A busy host would cause a warning about event loop delay.
  await using db = await open({ dataDir, settings: { 'log-level': 'error' } })
  await db.keys.set('greeting', 'hello')
  const points = await db.tables.create<{ id: number; vector: number[] }>('points', { dimension: 2 })
  await points.upsert([1, 2, 3].map((id) => ({ id, vector: [1, id] })))
  const [nearest] = await points.search([1, 2], { limit: 1 })
  assert.equal(nearest?.row.id, 2)
  // @ts-expect-error rows are typed; this line would compile if the declarations resolved to `any`
  assert.equal(nearest.row.missing, undefined)
  // These start the threads and load the files that the bundled worker locates by URL.
  assert.equal(await db.keys.command('EVAL', 'return 7', 0), 7)
  for (const [analyzer, text, query] of [
    ['german', 'die Häuser', 'Haus'],
    ['chinese', '北京市', '北京'],
  ] as const) {
    const texts = await db.tables.create(analyzer, { analyzer })
    await texts.upsert([{ id: 1, text }])
    assert.equal((await texts.search(query)).length, 1, analyzer)
  }
  await using served = await open({ dataDir: ':memory:', listen: { milvus: 0, http: 0 }, onLog: () => {} })
  for (const path of ['/', '/dashboard/main.js'])
    assert.equal((await fetch(`http://127.0.0.1:${served.endpoints.http?.port}${path}`)).status, 200, path)
  const list = `http://127.0.0.1:${served.endpoints.milvus?.port}/v2/vectordb/collections/list`
  assert.match(await (await fetch(list, { method: 'POST', body: '{}' })).text(), /"code":0/)
  await assert.rejects(open({ dataDir, settings: { 'max-memory': 'plenty' } }), HoldfastError)
}

await using reopened = await open({ dataDir })
console.log(await reopened.keys.get('greeting'))
