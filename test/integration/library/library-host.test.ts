/** What an embedded database shows to the tools and clients beside it. */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { DataType, MilvusClient } from '@zilliz/milvus2-sdk-node'
import { findLocalNodes } from '../../../src/cli-support/target/local-nodes.ts'
import { type LogEntry, open } from '../../../src/index.ts'
import { isSpillFile } from '../../../src/server/views/vector-indexes/index-file-name.ts'
import { temporaryDirectory } from '../holdfast-process.ts'

for (const shared of [false, true])
  test(`with shared: ${shared}, git ignores the directory, and the CLI finds no application after close()`, async (t) => {
    const dataDir = await temporaryDirectory(t)
    const ignored = join(dataDir, '.gitignore')
    await (await open({ dataDir, shared })).close()
    assert.equal(readFileSync(ignored, 'utf8'), '*\n')
    assert.deepEqual(await findLocalNodes([dataDir]), [])
    writeFileSync(ignored, 'own')
    await using _db = await open({ dataDir, shared })
    assert.equal(readFileSync(ignored, 'utf8'), 'own')
    if (!shared) await assert.rejects(findLocalNodes([dataDir]), { hint: /shared: true/ })
  })

test('a collection that a Milvus client creates from a description has its unique constraints', async () => {
  await using db = await open({ dataDir: ':memory:', listen: { milvus: 0 } })
  await db.tables.create('seats', {
    schema: { a: 'integer', b: 'integer', c: 'integer' },
    unique: ['a', ['b', 'c']],
  })
  const client = new MilvusClient({ address: `127.0.0.1:${db.endpoints.milvus?.port}` })
  const propertiesOf = async (collection_name: string) => {
    const { properties } = await client.describeCollection({ collection_name, cache: false })
    return Object.fromEntries(properties.map(({ key, value }) => [key, value]))
  }
  try {
    const fields = ['id', 'a', 'b', 'c'].map((name) => ({
      name,
      data_type: DataType.Int64,
      is_primary_key: name === 'id',
    }))
    const vector = { name: 'vector', data_type: DataType.FloatVector, dim: 2 }
    const copy = {
      collection_name: 'copy',
      fields: [...fields, vector],
      properties: await propertiesOf('seats'),
    }
    const create = async (changes = {}) =>
      (await client.createCollection({ ...copy, ...changes }).catch((status: { reason: string }) => status))
        .reason
    assert.match(await create({ shards_num: 2 }), /one shard/)
    assert.match(await create({ properties: { 'holdfast.unique': 'd' } }), /no field 'd'/)
    assert.equal(await create(), '')
    assert.equal((await propertiesOf('copy'))['holdfast.unique'], 'a;b,c')
    const rows = await db.tables.create('copy', { dimension: 2 })
    const row = { id: 1, a: 1, b: 1, c: 1, vector: [1, 0] }
    await rows.insert([row])
    await assert.rejects(rows.insert([{ ...row, id: 2, a: 2 }]), { code: 'uniqueViolation' })
    assert.equal(await create(), '')
    await rows.dropIndex('a')
    assert.match(await create(), /has rows, but lacks the unique constraint on a;/)
  } finally {
    await client.closeConnection()
  }
})

test('a Milvus client cannot change holdfast.unique, and its shards work with strict handles', async () => {
  await using db = await open({ dataDir: ':memory:', listen: { milvus: 0 } })
  await db.tables.create('users', { schema: { email: 'string', name: 'string' }, unique: ['email'] })
  const client = new MilvusClient({ address: `127.0.0.1:${db.endpoints.milvus?.port}` })
  try {
    const users = { collection_name: 'users' }
    const properties = { 'holdfast.unique': 'name' }
    const fields = [
      { name: 'id', data_type: DataType.Int64, is_primary_key: true },
      { name: 'vector', data_type: DataType.FloatVector, dim: 2 },
      { name: 'name', data_type: DataType.VarChar, max_length: 9 },
    ]
    const sharded = { collection_name: 'sharded', fields, shards_num: 3 }
    for (const { reason } of [
      await client.alterCollectionProperties({ ...users, properties }),
      await client.dropCollectionProperties({ ...users, properties: ['holdfast.unique'] }),
    ])
      assert.match(reason, /holdfast\.unique is read-only/)
    assert.equal(
      (await client.alterCollectionProperties({ ...users, properties: { 'holdfast.unique': 'email' } })).code,
      0,
    )

    await client.createCollection(sharded)
    const whole = await db.tables.create('sharded', { dimension: 2 })
    const ids = [5, 1, 4, 2, 3]
    await whole.insert(ids.map((id) => ({ id, vector: [id, 1], name: 'old' })))
    await assert.rejects(whole.delete(ids, { limit: 1 }), /requires one shard/)
    const names = db.tables.get('sharded', { schema: { name: 'string' } })
    const rows = ids.map((id) => ({ id, name: `n${id}` }))
    assert.deepEqual(await db.transaction((tx) => tx.table(names).upsert(rows, { returning: true })), rows)
    assert.deepEqual(await whole.getBy({ name: 'n4' }), { id: 4, vector: [4, 1], name: 'n4' })
  } finally {
    await client.closeConnection()
  }
})

test('the log of the thread that holds the views reaches onLog', async (t) => {
  const dataDir = await temporaryDirectory(t)
  const entries: LogEntry[] = []
  await using db = await open({ dataDir, onLog: (entry) => entries.push(entry) })
  const rows = await db.tables.create('documents', { schema: { body: 'string' } })
  const body = 'x'.repeat(1_000_000)
  await rows.insert([1, 2, 3].map((id) => ({ id, body })))
  await rows.count()
  for (const name of readdirSync(join(dataDir, 'indexes')).filter(isSpillFile))
    truncateSync(join(dataDir, 'indexes', name))
  assert.deepEqual(await rows.getBy({ id: 1 }), { id: 1, body })
  const entry = entries.find(({ message }) => message.startsWith('a spill file is corrupt'))
  assert.equal(entry?.level, 'error')
  assert.match(JSON.stringify(entry.fields['error']), /"code":"(?!internalError)/)
})
