/** `holdfast tables describe`, `update` and `delete` on a table, and the commands that page through large rows. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import type { RowsView } from '../../../src/dashboard/data-types.ts'
import { startCliNode } from '../cli-node.ts'
import { readEndpointsJson } from '../holdfast-process.ts'
import { milvusAddress } from '../milvus-client.ts'

test('every --filter applies, and other repeated flags warn of a lost value', async (t) => {
  const { db, run, directory } = await startCliNode(t)
  const rows = await db.tables.create('t', { schema: { tenant: 'string', n: 'integer?' } })
  await rows.insert([1, 2, 3, 4].map((id) => ({ id, tenant: id < 3 ? 'a' : 'b', n: id % 2 })))
  const cli = (line: string, second = 'n == 7 or n == 1') =>
    run([...line.split(' '), '--filter', 'tenant == "a"', '--filter', second])
  const query = 'tables query t --fields=id'
  assert.deepEqual((await cli(query)).out.match(/\d/g), ['1'])
  assert.deepEqual((await cli(query, '')).out.match(/\d/g), ['1', '2'])
  const exported = await cli(`export table t --to ${join(directory, 't.csv')}`)
  assert.match(exported.out, /t: 1 row/)
  for (const [filter, message] of [
    ['', /not empty/],
    ['n == 1) or (n == 0', /cannot parse --filter number 2/],
  ] as const) {
    const { code, err } = await cli('tables delete t --yes', filter)
    assert.equal(code, 1)
    assert.match(err, message)
  }
  assert.deepEqual(await cli('tables update t --set n=5 --set n=7 --yes'), {
    code: 0,
    out: 'updated 1 row\n',
    err: "warning: field 'n' is given several values; only --null or the last --set applies\n",
  })
  assert.deepEqual(await cli('tables delete t --database=x --database=default --yes --yes'), {
    code: 0,
    out: 'deleted 1 row\n',
    err: 'warning: --database is repeated; only its last value applies\n',
  })
  assert.deepEqual(await rows.query({ fields: [], limit: 9 }), [{ id: 2 }, { id: 3 }, { id: 4 }])
})

test('a row that --set gives microseconds matches its own date', async (t) => {
  const { db, run } = await startCliNode(t)
  const events = await db.tables.create('events', { schema: { at: 'date?', n: 'integer?' } })
  await events.insert([{ id: 1 }])
  const at = '2026-01-05T10:00:00.123456Z'
  assert.equal((await run(['tables', 'update', 'events', '1', `--set=at=${at}`, '--yes'])).err, '')
  assert.equal(await events.count({ where: { at: new Date(at) } }), 1)
  assert.deepEqual(await db.tables.get('events').get([1]), [{ id: 1, at, n: null }])
  await assert.rejects(db.tables.alterField('events', 'n', { microseconds: true }), /date field/)
})

test('rows are changed only after their count is confirmed', async (t) => {
  const { db, run } = await startCliNode(t)
  const users = await db.tables.create('users', {
    schema: { code: 'string', level: 'integer', seen: 'date?', photo: 'bytes?', tags: 'string[]?' },
    defaults: { level: 1 },
    unique: ['code'],
    indexes: [['level', 'seen']],
  })
  await users.insert([1, 2, 3].map((id) => ({ id, code: `c${id}`, tags: ['a'] })))
  const cli = (line: string, ask?: (question: string) => Promise<string>) =>
    run(['tables', ...line.split(' ')], ask && { ask })
  assert.match(
    (await cli('describe users')).out,
    /unique: +code\nindexes: +\(level, seen\)\n.*level +integer +default 1.*tags +string\[\]\?/s,
  )

  const before = await users.query({ limit: 9 })
  for (const [line, message] of Object.entries({
    'delete users 1 2 9': /would delete 2 rows; pass --yes/,
    'delete users --yes': /either IDs or a --filter/,
    'delete users --filter= --yes': /either IDs or a --filter/,
    'delete users 1 --filter=id>0 --yes': /either IDs or a --filter/,
    'delete users 0x1 --yes': /is an integer/,
    'update users 1 --set level=high --yes': /--set level: write the value as JSON/,
    'update users 1 --set levle=2 --yes': /no field 'levle'/,
    'update users 1 --set code=c2 --yes': /uniqueViolation/,
  })) {
    const { code, err } = await cli(line)
    assert.match(err, message)
    assert.equal(code, 1)
  }
  assert.match((await cli('delete users 1', async () => '')).err, /nothing was changed/)
  const raced = await cli('delete users --filter=id>2', () =>
    users.insert([{ id: 4, code: 'c4' }]).then(() => 'y'),
  )
  assert.match(raced.err, /now has 2 rows/)
  assert.deepEqual(await users.query({ limit: 3 }), before)

  const confirm = async (question: string) => (question === 'delete 3 rows of users? [y/N] ' ? 'y' : 'n')
  assert.equal((await cli('delete users --filter=id>1', confirm)).out, 'deleted 3 rows\n')
  const update =
    'update users 1 --set code=007= --set level=2 --set seen=2024/01/31 --set photo=\\xff --null tags --yes --json'
  const updated = await cli(update)
  assert.equal(updated.out, '{"rows":1}\n', updated.err)
  assert.deepEqual(await users.query({ limit: 9 }), [
    { id: 1, code: '007=', level: 2, seen: new Date('2024-01-31'), photo: Uint8Array.of(255), tags: null },
  ])
})

test('describe formats defaults for display, and keeps the stored values in JSON attributes', async (t) => {
  const { db, run } = await startCliNode(t)
  await db.tables.create('posts', {
    schema: { at: 'date', title: 'string' },
    defaults: { at: new Date(1_000), title: '' },
  })
  assert.match((await run(['tables', 'describe', 'posts'])).out, /default 1970-01-01T00:00:01Z.*default ""/s)
  assert.match(
    (await run(['tables', 'describe', 'posts', '--json'])).out,
    /"attributes":\["default 1000000"\].*"attributes":\["default "\]/,
  )
})

test('the browser pages through rows that are sorted by text longer than a URL', async (t) => {
  const { db, dataDir } = await startCliNode(t)
  const docs = await db.tables.create('docs', { schema: { body: 'string' } })
  await docs.insert(Array.from({ length: 52 }, (_, id) => ({ id, body: 'é'.repeat(40_000) + (99 - id) })))
  const url = `http://127.0.0.1:${(await readEndpointsJson(dataDir)).http.port}/data/api/rows?collection=docs&sort=body`
  const { cursor } = (await (await fetch(url)).json()) as RowsView
  const second = (await (await fetch(`${url}&cursor=${cursor}`)).json()) as RowsView
  assert.deepEqual([second.rows.map(({ id }) => id), second.cursor], [['1', '0'], null])
  for (const change of [() => docs.update([2], { body: 'a' }), () => docs.delete([2])]) {
    await change()
    assert.match(await (await fetch(`${url}&cursor=${cursor}`)).text(), /previous page has changed/)
  }
})

test('pages shrink when small rows are followed by more than one result can hold', async (t) => {
  const { db, run, dataDir, directory } = await startCliNode(t)
  const docs = await db.tables.create('docs', { schema: { body: 'string' } })
  const body = 'a'.repeat(16_000_000)
  for (let id = 0; id < 22; id++) await docs.insert([{ id, body: id < 4 ? '' : body }])
  assert.match((await run(['tables', 'query', 'docs'])).err, /continue with --after/)
  const page = await fetch(
    `http://127.0.0.1:${(await readEndpointsJson(dataDir)).http.port}/data/api/rows?collection=docs`,
  )
  assert.match(await page.text(), /"cursor":"\d+"/)
  const copied = await run([
    'import',
    'milvus',
    '--from',
    await milvusAddress(dataDir),
    '--source-collection=docs',
    '--table=copy',
    '--no-load',
  ])
  assert.match(copied.out, /imported 22 rows/, copied.err)
  assert.match(
    (await run(['export', 'sqlite', join(directory, 'all.db'), '--table=docs'])).err,
    /docs: 22 rows/,
  )
})
