/** An export or an import that would lose partitions or the age of rows is refused, unless the user accepts that loss. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { MilvusConnection } from '../../../src/transfer/import/milvus-connection.ts'
import { startCliNode } from '../cli-node.ts'
import { readEndpointsJson } from '../holdfast-process.ts'

test('a copy that would lose something', async (t) => {
  const { db, directory, dataDir, run } = await startCliNode(t)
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
