/** Large values on every path that copies rows. `VALUE_MIB=16` runs it at the limit. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { createHash } from 'node:crypto'
import { globSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { DataType } from '@zilliz/milvus2-sdk-node'
import { connect, type Database, open } from '../../../src/index.ts'
import { readEndpointsJson, runHoldfast, temporaryDirectory } from '../holdfast-process.ts'
import { connectMilvus, type MilvusNode, refusal, startMilvusNode, succeeded } from '../milvus-client.ts'

const BYTES = Number(process.env['VALUE_MIB'] ?? 0.5) * 1024 * 1024
const OPTIONS = {
  dimension: 2,
  optionalVector: true,
  schema: { body: 'string', meta: 'json?', file: 'bytes?' },
} as const
const noise = createHash('shake256', { outputLength: BYTES }).digest()
const ROWS = [
  {
    id: 1,
    vector: null,
    body: 'a "é", b\nc d e '.repeat(BYTES / 16),
    meta: [noise.toString('hex', 2, BYTES / 2)],
    file: new Uint8Array(noise),
  },
  { id: 2, vector: [1, 2], body: '', meta: null, file: Uint8Array.of(251, 0, 255) },
  { id: 3, vector: null, body: 'short', meta: {}, file: new Uint8Array() },
  { id: 4, vector: null, body: 'short', meta: null, file: null },
]

async function check(db: Database, name: string): Promise<void> {
  const rows = []
  for await (const row of (await db.tables.create(name, OPTIONS)).scan()) rows.push(row)
  // A diff of these rows would take minutes.
  assert(isDeepStrictEqual(rows, ROWS), `the rows of ${name} differ`)
}

test('large values and bytes', async (t) => {
  const scratch = await temporaryDirectory(t)
  const backups = await temporaryDirectory(t)
  const node = await startMilvusNode(t, ['--groups', '2', '--backup-to', backups])
  const { redis, http } = await readEndpointsJson(node.directory)
  await using db = await connect(`holdfast://${redis.host}:${redis.port}`, { deadlineMs: 120_000 })
  const holdfast = async (...words: readonly string[]): Promise<void> => {
    const { code, err } = await runHoldfast(t, [...words, '--data-dir', node.directory])
    assert.equal(code, 0, err)
  }
  await (await db.tables.create('files', OPTIONS)).insert(ROWS)
  await check(db, 'files')

  await t.test('survive the corruption of their files', async () => {
    for (const damage of [
      truncateSync,
      (file: string) => writeFileSync(file, Buffer.alloc(statSync(file).size, 'x')),
    ]) {
      const files = globSync(join(node.directory, 'indexes', '*.vectors'))
      assert.equal(files.length, 3)
      for (const file of files) damage(file)
      await check(db, 'files')
    }
  })

  await t.test('survive slot moves', async () => {
    for (const group of ['2', '1']) await holdfast('cluster', 'move', '0-16383', group, '--force', '--wait')
    await check(db, 'files')
  })

  await t.test('survive a snapshot and a backup', async () => {
    await db.backup()
    const dataDir = join(scratch, 'restored')
    const { code, err } = await runHoldfast(t, [
      'backup',
      'restore',
      '--from',
      backups,
      '--data-dir',
      dataDir,
    ])
    assert.equal(code, 0, err)
    await using restored = await open({ dataDir, onLog: () => {} })
    await check(restored, 'files')
    await db.snapshots.create('files', 'first')
    await db.snapshots.restore({ table: 'files', snapshot: 'first' }, 'copy')
    await check(db, 'copy')
  })

  for (const format of ['arrow', 'parquet', 'jsonl', 'csv'])
    await t.test(`survive an export and import as ${format}`, async () => {
      const file = join(scratch, `files.${format}`)
      await holdfast('export', 'table', 'files', '--to', file)
      await holdfast('import', file, '--table', format)
      await check(db, format)
    })

  await t.test('appear in the data browser', async () => {
    const page = async (path: string): Promise<string> =>
      (await fetch(`http://${http?.host}:${http?.port}/data/api/${path}`)).text()
    const list = await page('rows?collection=files')
    assert(list.includes('"+wD/"') && list.length < 4_096, list.slice(0, 500))
    assert((await page('row?collection=files&id=1')).includes(noise.toString('base64', 0, 3_000)))
  })

  await checkMilvusClients(t, node, db)
})

test('a row that no import could write is refused', async (t) => {
  await using db = await open({ dataDir: await temporaryDirectory(t) })
  const rows = await db.tables.create('rows', { schema: { a: 'bytes', b: 'bytes?', c: 'bytes?' } })
  const value = new Uint8Array(16 * 1024 * 1024)
  await rows.insert([{ id: 1, a: value }])
  await assert.rejects(rows.update([1], { b: value, c: value }), {
    code: 'parameterTooLarge',
    message: /60 MiB/,
  })
  assert.equal(await rows.count({ filter: 'b is null' }), 1)
})

async function checkMilvusClients(t: TestContext, node: MilvusNode, db: Database): Promise<void> {
  const client = await connectMilvus(t, node)
  await t.test('reach Milvus clients, with bytes in base64', async () => {
    const collection_name = 'files'
    const { data } = await succeeded(
      client.query({ collection_name, filter: 'id == 2', output_fields: ['file'] }),
    )
    assert.equal(data[0]?.['file'], '+wD/')
    const refused = await refusal(() =>
      client.insert({ collection_name, data: [{ id: 5, vector: [1, 1], body: '', file: 'a b' }] }),
    )
    assert.match(JSON.stringify(refused), /not padded base64/)
  })

  await t.test('fit an existing collection after longStrings', async () => {
    const fields = [
      { name: 'id', data_type: DataType.Int64, is_primary_key: true },
      { name: 'vector', data_type: DataType.FloatVector, dim: 2 },
      { name: 'body', data_type: DataType.VarChar, max_length: 65_535 },
    ]
    await succeeded(client.createCollection({ collection_name: 'old', fields }))
    const row = { id: 1, vector: [1, 2], body: 'x'.repeat(65_536) }
    const old = await db.tables.create('old', { dimension: 2 })
    await assert.rejects(old.insert([row]), /max_length 65535.*longStrings/)
    await db.tables.create('old', { dimension: 2, longStrings: true })
    await old.insert([row])
    assert.deepEqual(await old.get([1]), [row])
  })
}
