/** Export, import, the data commands and the data browser on tables whose tenants use the same IDs. */
import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import type { RowsView } from '../../../src/dashboard/data-types.ts'
import { startCliNode } from '../cli-node.ts'
import { readEndpointsJson } from '../holdfast-process.ts'

const TENANTS = ['acme', 'a/b%2F', 'Zürich', '', ...'cdefghijklmnop'.split('')]
const NOTES = {
  shardBy: 'tenant',
  dimension: 2,
  metric: 'L2',
  analyzer: 'english',
  schema: { tenant: 'string', n: 'integer' },
  unique: [['tenant', 'n']],
  indexes: ['n'],
} as const
const ROWS = TENANTS.flatMap((tenant, at) =>
  Array.from({ length: 7 }, (_, id) => ({ id, tenant, n: id, text: 'tea', vector: [100 * id, at] })),
)

async function start(t: TestContext) {
  const node = await startCliNode(t)
  const notes = await node.db.tables.create('notes', NOTES)
  await notes.insert(ROWS)
  const cli = async (line: string): Promise<string> => {
    const { code, out, err } = await node.run(line.replace('DIR', node.directory).split(' '))
    assert.equal(code, 0, err)
    return out
  }
  return { ...node, notes, cli }
}

test('an export of a sharded table imports as the same table', async (t) => {
  const { db, cli, directory } = await start(t)
  const numbered = await db.tables.create('numbered', {
    id: 'auto',
    shardBy: 'org',
    schema: { org: 'integer' },
  })
  await numbered.insert(ROWS.map(({ n }) => ({ org: n })))
  const plain = await db.tables.create('plain', { id: 'string', shardBy: 'id' })
  await plain.insert(ROWS.map(({ n }, at) => ({ id: `k${at}`, n })))
  const stateOf = async (name: string) => {
    const { fields, unique, indexes, shards } = JSON.parse(await cli(`tables describe ${name} --json`))
    return { fields, unique, indexes, shards, rows: await db.tables.get(name).query({ limit: 999 }) }
  }
  const names = ['notes', 'numbered', 'plain']
  const before = await Promise.all(names.map(stateOf))
  for (const file of ['notes.csv', 'notes.parquet', 'notes.d', 'numbered.jsonl', 'plain.arrow']) {
    const [name = ''] = file.split('.')
    await cli(`export table ${name} --to DIR/${file}`)
    for (const target of ['new', 'existing']) {
      await cli(`import DIR/${file} --table copy${target === 'new' ? '' : ' --replace'}`)
      assert.deepEqual(await stateOf('copy'), before[names.indexOf(name)], `${file}, ${target}`)
    }
    await db.tables.drop('copy')
  }
  assert.match(await cli('export table notes --to DIR/one.csv --filter tenant=="acme"'), / 7 rows/)
  assert.doesNotMatch(await readFile(join(directory, 'one.csv'), 'utf8'), /holdfast_key/)
  const manifest = join(directory, 'one.csv.manifest.json')
  await writeFile(
    manifest,
    (await readFile(manifest, 'utf8')).replace('"value": "tenant"', '"value": "vector"'),
  )
  await assert.rejects(cli('import DIR/one.csv --table copy'), /shard_by must name/)

  await db.tables.create('unsharded', { schema: { n: 'integer' } })
  await cli('export sqlite DIR/all.db')
  for (const name of await db.tables.list()) await db.tables.drop(name)
  await cli('import sqlite DIR/all.db')
  assert.deepEqual(await Promise.all(names.map(stateOf)), before)
  await writeFile(join(directory, 'more.csv'), 'org\n1\n2\n')
  await cli('import DIR/more.csv --table numbered')
  await numbered.insert([{ org: 0 }])
  assert.equal(new Set((await numbered.query({ limit: 999 })).map(({ id }) => id)).size, ROWS.length + 3)
  assert.doesNotMatch(await cli('cluster show'), /pinned/)
})

test('the commands and the browser name a row by its tenant and ID', async (t) => {
  const { notes, cli, dataDir } = await start(t)
  const { http } = await readEndpointsJson(dataDir)
  const browse = async (kind: string, query: Record<string, string>): Promise<RowsView> =>
    (
      await fetch(
        `http://127.0.0.1:${http.port}/data/api/${kind}?${new URLSearchParams({ collection: 'notes', ...query }).toString()}`,
      )
    ).json() as Promise<RowsView>
  for (const order of [{}, { sort: 'n' }, { sort: 'id', order: 'desc' }]) {
    const ids: string[] = []
    for (let cursor: string | null = ''; cursor !== null;) {
      const page = await browse('rows', { ...order, ...(cursor && { cursor }) })
      assert.deepEqual(page.columns, ['id', 'tenant', 'text', 'n'])
      ids.push(...page.rows.map(({ id }) => id))
      cursor = page.cursor
    }
    assert.deepEqual([ids.length, new Set(ids).size], [ROWS.length, ROWS.length])
  }
  const [nearest] = (await browse('rows', { like: 'acme/3' })).rows
  assert.equal(nearest?.id, 'a%2Fb%252F/3')
  assert.match(
    JSON.stringify(await browse('row', { id: nearest.id })),
    /^\{"fields":\[\{"cells":\["id","3"\],"isCut":false\},\{"cells":\["tenant","a\/b%2F"\]/,
  )

  assert.match(await cli('tables describe notes'), /id +integer +primary key.*tenant +string.* shard key/s)
  await assert.rejects(cli('tables delete notes 3 --yes'), /name a row as TENANT\/ID/)
  assert.equal(await cli(`tables update notes ${nearest.id} --set n=99 --yes`), 'updated 1 row\n')
  assert.deepEqual(await notes.query({ where: { n: 99 }, fields: ['id'], limit: 9 }), [
    { id: 3, tenant: 'a/b%2F' },
  ])
  assert.equal(await cli('tables delete notes acme/3 /4 --yes'), 'deleted 2 rows\n')
  assert.equal(await notes.count(), ROWS.length - 2)
})
