/** `holdfast import sqlite` and `export sqlite`. */
import assert from 'node:assert/strict'
import { readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { test } from 'node:test'
import { increment, open } from '../../src/index.ts'
import { type CliNode, startCliNode } from './cli-node.ts'
import { runHoldfast, temporaryDirectory } from './holdfast-process.ts'

function createFile({ directory }: CliNode, name: string, sql: string): string {
  using file = new DatabaseSync(join(directory, name))
  file.exec(sql)
  return join(directory, name)
}

async function succeed({ run }: CliNode, ...words: string[]): Promise<string> {
  const { code, out, err } = await run(words)
  assert.equal(code, 0, err)
  return out + err
}

const CASES: Record<string, (node: CliNode) => Promise<void>> = {
  async 'a column gets the type that holds its values, whatever it declares'(node) {
    const path = createFile(
      node,
      'loose.db',
      `
      CREATE TABLE "order" (no INTEGER PRIMARY KEY AUTOINCREMENT, code TEXT COLLATE NOCASE UNIQUE, done BOOLEAN DEFAULT '0',
        at DATETIME DEFAULT CURRENT_TIMESTAMP, meta JSON, size INTEGER, big INT, data BLOB, price DECIMAL(9,2) CHECK (price > 0));
      INSERT INTO "order" VALUES (2, 'a' || char(0) || 'b', 1, '2024-01-31 10:00:00', '{"a":1}', 'n/a', 9007199254740993, x'00ff', 2),
        (7, '', NULL, 1706695200500, '7', 0.30000000000000004, 1, x'', 0.1);
      UPDATE sqlite_sequence SET seq = 900000;
      CREATE TABLE tags (name TEXT PRIMARY KEY); INSERT INTO tags VALUES ('a'), (NULL);
      CREATE TABLE pairs (a INT REFERENCES "order", b TEXT, PRIMARY KEY (b, a)) WITHOUT ROWID; INSERT INTO pairs VALUES (2, 'x');
      CREATE VIRTUAL TABLE words USING fts5(body)`,
    )
    const output = await succeed(node, 'import', 'sqlite', path)
    for (const note of [
      'CHECK',
      'collation',
      'CURRENT_TIMESTAMP',
      'foreign key (a)',
      'virtual table words',
      'size: its numbers are stored as text',
    ])
      assert(output.includes(note), note)
    const { collections } = node.db
    assert.deepEqual((await collections.list()).sort(), ['order', 'pairs', 'tags'])
    assert.deepEqual(await collections.get('order').query({ limit: 9 }), [
      {
        id: 2,
        code: 'a\0b',
        done: true,
        at: '2024-01-31T10:00:00Z',
        meta: { a: 1 },
        size: 'n/a',
        big: 9_007_199_254_740_993n,
        data: Uint8Array.of(0, 255),
        price: 2,
      },
      {
        id: 7,
        code: '',
        done: null,
        at: '2024-01-31T10:00:00.5Z',
        meta: 7,
        size: '0.30000000000000004',
        big: 1,
        data: Uint8Array.of(),
        price: 0.1,
      },
    ])
    const [added] = await collections.get('order').insert([{ code: 'c' }], { returning: true })
    assert.deepEqual([Number(added?.['id']) > 900_000, added?.['done']], [true, false])
    assert.equal(await collections.get('tags').count(), 2)
    await assert.rejects(collections.get('pairs').insert([{ a: 2, b: 'x' }]), { code: 'uniqueViolation' })
    assert.match((await node.run(['import', 'sqlite', path])).err, /already exist: order, pairs, tags/)
  },

  async 'the Unix times of a column have one unit'(node) {
    const path = createFile(
      node,
      'times.db',
      `
      CREATE TABLE times (ms DATETIME, seconds DATETIME, mixed DATETIME, packed DATETIME);
      INSERT INTO times VALUES (63072000000, 631152000, 864000000, 20240131100000), (-315619200000, NULL, 631152000000, NULL)`,
    )
    await succeed(node, 'import', 'sqlite', path)
    assert.deepEqual(await node.db.collections.get('times').query({ limit: 9 }), [
      {
        id: 1,
        ms: '1972-01-01T00:00:00Z',
        seconds: '1990-01-01T00:00:00Z',
        mixed: 864_000_000,
        packed: 20_240_131_100_000,
      },
      { id: 2, ms: '1960-01-01T00:00:00Z', seconds: null, mixed: 631_152_000_000, packed: null },
    ])
  },

  async 'a sequence near 2^53 is not continued, and a default keeps a __proto__ key'(node) {
    const path = createFile(
      node,
      'high.db',
      `
      CREATE TABLE high (id INTEGER PRIMARY KEY, meta JSON DEFAULT '{"__proto__":1}');
      INSERT INTO high (id) VALUES (${Number.MAX_SAFE_INTEGER})`,
    )
    assert.match(
      await succeed(node, 'import', 'sqlite', path),
      /id: 'integer'.*\['__proto__'\]: 1.*new rows need an explicit ID/s,
    )
  },

  async 'bad input creates no table'(node) {
    const path = createFile(
      node,
      'bad.db',
      "CREATE TABLE a (n INT); CREATE TABLE b (id INTEGER PRIMARY KEY, t TEXT); INSERT INTO b VALUES (4, NULL), (5, CAST(x'ff' AS TEXT))",
    )
    await writeFile(`${path}.txt`, 'a,b\n')
    for (const [words, message] of [
      [[path], /table b, ID 5, field 't'.*not UTF-8/],
      [[path, '--dry-run'], /table b, ID 5, field 't'.*not UTF-8/],
      [[path, '--table=c'], /no table or column 'c'/],
      [[`${path}.txt`], /not a database/],
      [[`${path}.missing`], /unable to open/],
    ] as const)
      assert.match((await node.run(['import', 'sqlite', ...words])).err, message)
    assert.deepEqual(await node.db.collections.list(), [])
    await succeed(node, 'import', 'sqlite', path, '--table=b', '--ignore=b.t', '--rename=b=c')
    assert.deepEqual(await node.db.collections.get('c').query({ limit: 9 }), [{ id: 4 }, { id: 5 }])
  },

  async 'an import that stopped between its renames keeps its snapshot'(node) {
    const path = createFile(
      node,
      'two.db',
      'CREATE TABLE a (n INT); CREATE TABLE b (n INT); INSERT INTO b VALUES (1)',
    )
    await node.run(['import', 'sqlite', path], {
      writeError: (text) => assert(!text.startsWith('a: imported')),
    })
    assert.deepEqual(
      (await node.db.collections.list()).filter((name) => name.length === 1),
      ['a'],
    )
    createFile(node, 'two.db', 'DELETE FROM b')
    await succeed(node, 'import', 'sqlite', path)
    assert.deepEqual((await node.db.collections.list()).sort(), ['a', 'b'])
    assert.equal(await node.db.collections.get('b').count(), 1)
  },

  async 'an export is consistent while transactions write'(node) {
    const { db } = node
    const tables = await Promise.all(
      ['credits', 'debits'].map((name) => db.collections.create(name, { schema: { n: 'integer' } })),
    )
    for (const table of tables) await table.insert(Array.from({ length: 2_000 }, (_, id) => ({ id, n: 0 })))
    await db.collections
      .create('renamed', { schema: { a: 'string', b: 'string' } })
      .then((table) => table.insert([{ id: 1, a: 'a', b: 'b' }]))
    await db.collections.dropField('renamed', 'a')
    await db.collections.renameField('renamed', 'b', 'c')
    const [path, done] = [join(node.directory, 'live.db'), new AbortController()]
    const exporting = succeed(node, 'export', 'sqlite', path).finally(() => done.abort())
    while (!done.signal.aborted)
      await db.transaction(async (tx) => {
        for (const table of tables) await tx.collection(table).update([0, 1_999], { n: increment(1) })
      })
    assert.match(await exporting, /keys and jobs .* backup/)
    using file = new DatabaseSync(path)
    assert.equal(
      file
        .prepare(
          'SELECT DISTINCT n FROM (SELECT * FROM credits UNION ALL SELECT * FROM debits) WHERE id IN (0, 1999)',
        )
        .all().length,
      1,
    )
    assert.deepEqual({ ...file.prepare('SELECT * FROM renamed').get() }, { id: 1, c: 'b' })
    assert.match((await node.run(['export', 'sqlite', path])).err, /exists/)
  },
}

test('SQLite import and export', async (t) => {
  const node = await startCliNode(t)
  for (const [name, check] of Object.entries(CASES)) {
    await t.test(name, () => check(node))
    for (const table of await node.db.collections.list()) await node.db.collections.drop(table)
  }
  await t.test(
    'a closed database is exported with its dynamic fields, text search and colliding names',
    async (sub) => {
      const directory = await temporaryDirectory(sub)
      const [dataDir, path, names] = [
        join(directory, 'data'),
        join(directory, 'all.db'),
        ['notes', 'Notes', 'sqlite_notes'],
      ]
      const rowOf = (id: string) => ({
        id,
        vector: [0.5, -1],
        text: 'Electing leaders',
        extra: { big: 2n ** 60n },
      })
      const db = await open({ dataDir })
      for (const name of names)
        await (
          await db.collections.create(name, {
            id: 'string',
            dimension: 2,
            analyzer: 'english',
            indexes: ['extra["big"]'],
          })
        ).insert([rowOf(name)])
      await (await db.collections.create('files', { schema: { data: 'bytes' } })).insert([
        { id: 1, data: Uint8Array.of(255) },
      ])
      await db.close()
      const { code, err } = await runHoldfast(sub, ['export', 'sqlite', path, '--data-dir', dataDir])
      assert.equal(code, 0, err)
      assert.deepEqual(await readdir(directory), ['all.db', 'data'])
      await succeed(node, 'import', 'sqlite', path)
      assert.deepEqual(await node.db.collections.get('files').get([1]), [{ id: 1, data: Uint8Array.of(255) }])
      for (const name of names) {
        const copy = node.db.collections.get(name)
        assert.deepEqual((await copy.search('leader', { fields: ['*'] }))[0]?.row, rowOf(name))
        assert.deepEqual(await copy.listIndexes(), ['extra["big"]'])
      }
    },
  )
})
