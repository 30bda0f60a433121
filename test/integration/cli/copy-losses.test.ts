/** An export or an import that would lose something keeps it, or is refused unless the user accepts the loss. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { MilvusConnection } from '../../../src/transfer/import/milvus-connection.ts'
import { type CliNode, startCliNode } from '../cli-node.ts'
import { readEndpointsJson } from '../holdfast-process.ts'

test('a copy that would lose something', async (t) => {
  const node = await startCliNode(t)
  const { db, directory, dataDir, run } = node
  const address = (await readEndpointsJson(dataDir)).milvus ?? assert.fail()
  const milvus = new MilvusConnection({ address, token: null, database: 'default' })
  t.after(() => milvus.close())
  const succeed = async (...words: string[]): Promise<void> => {
    const { code, err } = await run(words)
    assert.equal(code, 0, err)
  }
  const refuse = async (loss: string, ...words: string[]): Promise<void> => {
    const { code, err } = await run(words)
    assert.equal(code, 1, err)
    assert.match(err, new RegExp(`--allow-loss ${loss}`))
  }
  for (const name of ['plain', 'parted', 'aging'])
    await (await db.tables.create(name, { schema: { n: 'integer' } })).insert([{ id: 1, n: 1 }])
  await milvus.call('CreatePartition', { collection_name: 'parted', partition_name: 'late' })
  // A TTL of zero means that rows never expire.
  for (const [collection_name, value] of Object.entries({ plain: '0', aging: '3600' }))
    await milvus.call('AlterCollection', {
      collection_name,
      properties: [{ key: 'collection.ttl.seconds', value }],
    })

  await t.test('an export refuses Milvus partitions', async () => {
    const [file, database] = [join(directory, 'parted.jsonl'), join(directory, 'parted.db')]
    for (const words of [
      ['table', 'parted', '--to', file],
      ['sqlite', database],
    ]) {
      await refuse('partitions', 'export', ...words)
      assert(!existsSync(words.at(-1) as string))
      await succeed('export', ...words, '--allow-loss=partitions')
    }
  })

  await t.test('an export from before 0.6 keeps its unique constraints', () => keepsOldConstraints(node))

  await t.test('a user who may not alter a date field cannot give it microseconds', () =>
    refusesMicroseconds(node, milvus),
  )

  await t.test('an import refuses to restart a TTL', async () => {
    const importsOf = async (name: string): Promise<string[][]> => {
      const [file, database] = [join(directory, `${name}.jsonl`), join(directory, `${name}.db`)]
      await succeed('export', 'table', name, '--to', file)
      await succeed('export', 'sqlite', database, '--table', name)
      return [
        [
          'milvus',
          `--from=${address.host}:${address.port}`,
          `--source-collection=${name}`,
          `--table=${name}_0`,
        ],
        [file, `--table=${name}_1`],
        ['sqlite', database, `--rename=${name}=${name}_2`],
      ]
    }
    for (const words of await importsOf('plain')) await succeed('import', ...words)
    for (const [at, words] of (await importsOf('aging')).entries()) {
      await refuse('ttl', 'import', ...words)
      await refuse('ttl', 'import', ...words, '--dry-run')
      assert.equal((await db.tables.list()).filter((name) => name.includes('aging_')).length, at)
      await succeed('import', ...words, '--allow-loss=ttl')
      assert.equal(await db.tables.get(`aging_${at}`).count(), 1)
    }
  })
})

async function refusesMicroseconds({ db, directory, run }: CliNode, milvus: MilvusConnection): Promise<void> {
  const events = await db.tables.create('events', { schema: { at: 'date?' } })
  await events.insert([{ id: 1 }])
  const password = 'writer-secret'
  await milvus.call('CreateCredential', { username: 'writer', password: btoa(password) })
  await milvus.call('CreateRole', { entity: { name: 'writers' } })
  await milvus.call('OperateUserRole', { username: 'writer', role_name: 'writers' })
  await milvus.call('OperatePrivilegeV2', {
    role: { name: 'writers' },
    grantor: { privilege: { name: 'CollectionReadWrite' } },
    db_name: 'default',
    collection_name: 'events',
  })
  const environment = { XDG_STATE_HOME: directory, HOLDFAST_USER: 'writer', HOLDFAST_PASSWORD: password }
  const [file, at] = [join(directory, 'events.csv'), '2026-01-05T10:00:00.123456Z']
  await writeFile(file, `id,at\n2,${at}\n`)
  const commands = [
    ['import', file, '--table=events'],
    ['tables', 'update', 'events', '1', `--set=at=${at}`, '--yes'],
  ]
  for (const words of commands) {
    const { code, err } = await run(words, { environment })
    assert.equal(code, 1, err)
    assert.match(err, /alterField\('events', 'at', { microseconds: true }\)/)
  }
  assert.deepEqual(await events.query({ limit: 9 }), [{ id: 1, at: null }])
  await db.tables.alterField('events', 'at', { microseconds: true })
  for (const words of commands) assert.equal((await run(words, { environment })).code, 0)
  assert.equal(await events.count({ where: { at: new Date(at) } }), 2)
}

async function keepsOldConstraints({ db, directory, run }: CliNode): Promise<void> {
  const file = join(directory, 'old.jsonl')
  assert.equal((await run(['export', 'table', 'plain', '--to', file])).code, 0)
  const manifest = JSON.parse(await readFile(`${file}.manifest.json`, 'utf8'))
  manifest.definition.properties = [{ key: 'holdfast.unique', value: 'n' }]
  await writeFile(`${file}.manifest.json`, JSON.stringify(manifest))
  assert.equal((await run(['import', file, '--table=old'])).code, 0)
  await assert.rejects(db.tables.get('old').insert([{ id: 2, n: 1 }]), { code: 'uniqueViolation' })
}
