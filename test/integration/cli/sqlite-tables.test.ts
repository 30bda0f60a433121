/** `holdfast import sqlite` and `export sqlite`. */
import assert from 'node:assert/strict'
import { readdir, writeFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { test } from 'node:test'
import { increment, open } from '../../../src/index.ts'
import { type CliNode, dropAllTables, importTables, startCliNode, suggestedWords } from '../cli-node.ts'
import { runHoldfast, temporaryDirectory } from '../holdfast-process.ts'
import { checkRelations, checkRules, checkTypes, FOREIGN_KEYS, RULES } from './foreign-keys.ts'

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
  async 'a remark about many columns is printed once, and one about a few with its table'(node) {
    const tables = Array.from(
      { length: 9 },
      (_, at) => `CREATE TABLE t${at} (id INTEGER PRIMARY KEY, made DATETIME)`,
    )
    const sql = `${tables.join(';')}; CREATE TABLE u (id INTEGER PRIMARY KEY, paid DATETIME, n INTEGER); INSERT INTO u VALUES (1, NULL, 'x')`
    const output = await succeed(node, 'import', 'sqlite', createFile(node, 'dates.db', sql), '--dry-run')
    assert.equal(output.match(/read as UTC/g)?.length, 1)
    assert.match(
      output,
      /^10 columns \(made in 9 tables, u\.paid\):\n {2}times without an offset are read as UTC/m,
    )
    assert.match(output, /^u:\n {2}column n: stored as string/m)
  },

  async 'foreign keys become relations that compile and run'(node) {
    const dangling = 'CREATE TABLE dangling (a INT REFERENCES absent, b INT REFERENCES users (absent))'
    const path = createFile(node, 'keys.db', `${FOREIGN_KEYS}; ${dangling}`)
    await checkTypes(await checkRelations(node, 'sqlite', path))
  },

  async 'partial and case-insensitive unique indexes and the actions of foreign keys are kept, and exported'(
    node,
  ) {
    await checkTypes(await checkRules(node, 'sqlite', createFile(node, 'integrity.db', RULES)))
    const path = join(node.directory, 'exported.db')
    assert.match(
      await succeed(node, 'export', 'sqlite', path, '--table=members'),
      /\(org, E_Mail\) ignores the case of ASCII letters only/,
    )
    using file = new DatabaseSync(path)
    const insert = (values: string): void =>
      file.exec(`INSERT INTO members (id, org, E_Mail, state, admin, rank) VALUES (${values})`)
    assert.throws(() => insert("4, 'A', 'ÉMILE', NULL, NULL, NULL"), /UNIQUE/)
    insert("4, 'a', 'ÉMILE', 'it''s on', 1, 1")
    assert.throws(() => insert("5, 'a', 'b', 'it''s on', 1, 1"), /UNIQUE/)
    insert("5, 'a', 'b', 'it''s on', 1, 2")
  },

  async 'a predicate or a foreign key that compares by a collation is listed, and not kept'(node) {
    const path = createFile(
      node,
      'collated.db',
      `CREATE TABLE teams (id integer PRIMARY KEY, "a,b" text COLLATE BINARY, name text COLLATE NOCASE UNIQUE, lead integer, state text COLLATE RTRIM);
      CREATE UNIQUE INDEX open_lead ON teams (lead) WHERE state = 'open';
      CREATE UNIQUE INDEX bytes_lead ON teams (lead) WHERE "a,b" = 'x' AND state IS NULL;
      CREATE TABLE players (id integer PRIMARY KEY, team text REFERENCES teams (name) ON DELETE CASCADE);
      INSERT INTO teams VALUES (1, NULL, 'Red', 1, 'open '); INSERT INTO players VALUES (1, 'RED')`,
    )
    const { teams, err } = await importTables<'teams'>(node, 'sqlite', path, '--allow-loss=rule,unique')
    assert.deepEqual((await teams.listIndexes()).sort(), [
      'lead',
      'lead {"where":{"a_b":"x","state":null}}',
      'name {"ignoreCase":true}',
    ])
    assert.match(err, /copied as a plain index on all rows: .*open_lead/)
    assert.match(
      err,
      /not copied: the foreign key \(team\) to teams, because it compares strings by a collation/,
    )
  },

  async 'the options of a constraint reach a node with their dates and bigints'({ db }) {
    const where = { at: new Date(5), big: 2n ** 60n }
    const schema = { code: 'string', at: 'date', big: 'bigint' } as const
    const table = await db.tables.create('sent', {
      id: 'auto',
      schema,
      unique: [{ fields: ['code'], where }],
    })
    await table.insert([{ code: 'a', ...where }])
    await assert.rejects(table.insert([{ code: 'a', ...where }]), { code: 'uniqueViolation' })
    await table.dropIndex('code', { where })
    await table.createIndex('code', { unique: true, where })
  },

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
    const refused = await node.run(['import', 'sqlite', path])
    assert.deepEqual([refused.code, await node.db.tables.list()], [1, []])
    const words = suggestedWords(refused.err)
    assert.deepEqual(words, ['sqlite', path, '--allow-loss', 'rows,rule'])
    const output = await succeed(node, 'import', ...words)
    for (const note of [
      'CHECK',
      'collation',
      'at: () => new Date()',
      "references: [{ from: 'a', table: 'order' }]",
      'virtual table words',
      'size: its numbers are stored as text',
    ])
      assert(output.includes(note), note)
    const { tables } = node.db
    assert.deepEqual((await tables.list()).sort(), ['order', 'pairs', 'tags'])
    assert.deepEqual(await tables.get('order').query({ limit: 9 }), [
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
    const [added] = await tables.get('order').insert([{ code: 'c' }], { returning: true })
    assert.deepEqual([Number(added?.['id']) > 900_000, added?.['done']], [true, false])
    assert.equal(await tables.get('tags').count(), 2)
    await assert.rejects(tables.get('pairs').insert([{ a: 2, b: 'x' }]), { code: 'uniqueViolation' })
    assert.match((await node.run(['import', ...words])).err, /already exist: order, pairs, tags/)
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
    assert.deepEqual(await node.db.tables.get('times').query({ limit: 9 }), [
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
      await succeed(node, 'import', 'sqlite', path, '--allow-loss=default'),
      /id: 'integer'.*\['__proto__'\]: 1.*new rows need an explicit ID/s,
    )
  },

  async 'rows keep their IDs, and a child takes the ID of its parent'(node) {
    const path = createFile(
      node,
      'my ids.db',
      `
      CREATE TABLE log (rowid TEXT); INSERT INTO log VALUES ('a'), ('b'), ('c'); DELETE FROM log WHERE rowid = 'a';
      CREATE TABLE versions (id INT, version INT, PRIMARY KEY (id, version)); INSERT INTO versions VALUES (2, 1), (3, 1);
      CREATE TABLE users (id INTEGER PRIMARY KEY); CREATE TABLE profiles (user INTEGER PRIMARY KEY REFERENCES users)`,
    )
    const { log, versions, users, profiles } = await importTables<'log' | 'versions' | 'users' | 'profiles'>(
      node,
      'sqlite',
      `file:./${relative('.', path)}?connection_limit=1`,
    )
    assert.deepEqual(await log.get([1, 2]), [{ id: 2, rowid: 'b' }])
    assert(Number(await log.insert([{ rowid: 'd' }])) > 3)
    await versions.insert([{ id_2: 2, version: 2 }])
    assert.deepEqual(await versions.get([2]), [{ id: 2, id_2: 2, version: 1 }])
    const [id] = await users.insert([{}])
    assert.deepEqual(await profiles.insert([{ id }]), [id])
  },

  async 'the suggested types convert values and defaults'(node) {
    const path = createFile(
      node,
      'orm.db',
      `
      CREATE TABLE t (id INTEGER PRIMARY KEY, createdAt INTEGER DEFAULT (unixepoch()), seen TEXT, done INTEGER DEFAULT false,
        meta TEXT DEFAULT '{}', price DECIMAL(9,2) DEFAULT 0.07, quantity INTEGER, phone INTEGER);
      INSERT INTO t VALUES (1, 1706695200, '2024-01-31 10:00:00.000001', 1, '[1]', 1.15, 1, 1706695200)`,
    )
    const [notes = '', summary = ''] = (await succeed(node, 'import', 'sqlite', path, '--dry-run')).split(
      'These differences',
    )
    const types = ['t.createdAt=date', 't.seen=date', 't.done=boolean', 't.meta=json', 't.price=scaled:2']
    for (const text of [notes, summary])
      assert.deepEqual(text.match(/(?<=--type )[\w.=:]+/g)?.sort(), types.toSorted())
    const { t, summary: after } = await importTables<'t'>(
      node,
      'sqlite',
      path,
      ...types.map((type) => `--type=${type}`),
    )
    assert.equal(after, '')
    const [at, start] = [new Date('2024-01-31T10:00Z'), Date.now()]
    assert.deepEqual(await t.getBy({ seen: at }), {
      id: 1,
      createdAt: at,
      seen: at,
      done: true,
      meta: [1],
      price: 115,
      quantity: 1,
      phone: 1_706_695_200,
    })
    const [{ createdAt, done, meta, price } = {}] = await t.insert([{}], { returning: true })
    assert.deepEqual([Number(createdAt) >= start, done, meta, price], [true, false, {}, 7])
  },

  async '--type refuses a value that does not convert, and reports rounding'(node) {
    const path = createFile(
      node,
      'types.db',
      `CREATE TABLE t (k TEXT PRIMARY KEY, n, at INT); INSERT INTO t VALUES ('a', -1.005, 1706695200), ('a ', '1e15', 1706695200000)`,
    )
    for (const [type, message] of Object.entries({
      't.k=trimmed': /two rows would have the primary key "a"/,
      't.k=json': /--type t.k=json: expected JSON, found "a"/,
      't.k=number': /expected a finite number/,
      't.k=date': /expected a time/,
      't.n=boolean': /expected a boolean/,
      't.n=integer': /expected an integer/,
      't.n=scaled:4': /exceeds 64 bits/,
      't.at=date': /unit of 1706695200000 is ambiguous; use date:seconds/,
      't.at=date:seconds': /years 1 to 9999/,
      't.n=money': /type is unknown/,
      'n=number': /no column 'n'/,
    }))
      assert.match((await node.run(['import', 'sqlite', path, '--type', type])).err, message)
    assert.deepEqual(await node.db.tables.list(), [])
    const { t, summary } = await importTables<'t'>(
      node,
      'sqlite',
      path,
      '--allow-loss=rounded',
      '--type=*.n=scaled:2',
      '--type=t.at=date:milliseconds',
    )
    assert.match(summary, /rounded values: t.n\n/)
    assert.deepEqual(await t.query({ limit: 9 }), [
      { id: 'a', n: -101n, at: new Date(1_706_695_200) },
      { id: 'a ', n: 10n ** 17n, at: new Date(1_706_695_200_000) },
    ])
  },

  async '--type scales an epoch default like the rows'(node) {
    const scales = [0, 2, 3, 6, 9]
    const columns = scales.map((digits) => `s${digits} REAL DEFAULT (unixepoch())`)
    const path = createFile(
      node,
      'epochs.db',
      `CREATE TABLE t (${columns.join()}, ms INT DEFAULT (unixepoch() * 1000)); INSERT INTO t DEFAULT VALUES`,
    )
    const types = scales.map((digits) => `--type=t.s${digits}=scaled:${digits}`)
    const { t } = await importTables<'t'>(node, 'sqlite', path, ...types, '--type=t.ms=scaled:3')
    const [imported = {}] = await t.get([1])
    const [inserted = {}] = await t.insert([{}], { returning: true })
    for (const name of [...scales.map((digits) => `s${digits}`), 'ms'])
      assert.equal(Math.round(Number(inserted[name]) / Number(imported[name])), 1, name)
  },

  async '--type with a question mark reads empty strings as null'(node) {
    const path = createFile(
      node,
      'empty.db',
      `CREATE TABLE t (n INT NOT NULL DEFAULT '', at TEXT, mail TEXT UNIQUE);
      INSERT INTO t VALUES ('', '  ', ''), (7, '2026-07-01 12:00', ' ')`,
    )
    const { err } = await node.run(['import', 'sqlite', path, '--type=t.n=integer'])
    assert.match(err, /a value is empty; --type 't.n=integer\?' reads it as null/)
    const types = ['n=integer?', 'at=date:Europe/Paris?', 'mail=string?'].map((type) => `--type=t.${type}`)
    const { t, summary } = await importTables<'t'>(node, 'sqlite', path, ...types)
    assert.equal(summary, '')
    assert.deepEqual(await t.get([1, 2]), [
      { id: 1, n: null, at: null, mail: null },
      { id: 2, n: 7, at: new Date('2026-07-01T10:00Z'), mail: ' ' },
    ])
  },

  async 'the declarations keep computed defaults, allowed values and unique indexes without nulls'(node) {
    const path = createFile(
      node,
      'rules.db',
      `
      CREATE TABLE t (id TEXT PRIMARY KEY DEFAULT (lower(hex(randomblob(16)))), text TEXT DEFAULT CURRENT_TIMESTAMP, day TEXT DEFAULT (date('now')),
        iso TEXT DEFAULT (strftime('%Y-%m-%dT%H:%M:%fZ', 'now')), s INT DEFAULT (strftime('%s', 'now')), ms INT DEFAULT (unixepoch() * 1000),
        whole TEXT DEFAULT (strftime('%Y-%m-%dT%H:%M:%SZ', 'now')),
        later TEXT DEFAULT (datetime('now', '+1 day')), state TEXT CHECK (state IN ('it''s', 'a), (b')),
        loose TEXT CHECK (loose IN ('a') OR loose > 'x'), phone TEXT, code TEXT);
      CREATE UNIQUE INDEX "where" ON t (phone) WHERE "t"."PHONE" is not null; CREATE UNIQUE INDEX codes ON t (code) WHERE phone IS NOT NULL;
      INSERT INTO t (id, phone, code) VALUES ('old', '1', 'c')`,
    )
    const { t, summary } = await importTables<'t'>(node, 'sqlite', path, '--allow-loss=default,rule')
    assert.match(summary, /source computed: t.later\n.*not enforced: t\n/)
    const [added = {}] = await t.insert([{ state: "it's", loose: 'y', code: 'c' }, { state: 'a), (b' }], {
      returning: true,
    })
    const [old = {}] = await t.get(['old'])
    for (const name of ['text', 'day', 'iso', 'whole', 's', 'ms']) {
      assert.equal(String(added[name]).replace(/\d/g, '0'), String(old[name]).replace(/\d/g, '0'))
      assert(String(added[name]) >= String(old[name]), name)
    }
    assert.match(String(added['id']), /^[\da-f]{32}$/)
    await assert.rejects(t.insert([{ state: 'a' }]), { fields: ['state'] })
    await assert.rejects(t.insert([{ phone: '1' }]), { code: 'uniqueViolation' })
  },

  async 'the internal tables of sqlite-vec are copied only by name'(node) {
    const path = join(node.directory, 'vec.db')
    using file = new DatabaseSync(path, { defensive: false } as object)
    for (const suffix of ['info', 'chunks', 'rowids', 'vector_chunks00', 'notes'])
      file.exec(`CREATE TABLE v_${suffix} (n INT)`)
    file.exec(
      "PRAGMA writable_schema = ON; INSERT INTO sqlite_schema VALUES ('table', 'v', 'v', 0, 'CREATE VIRTUAL TABLE v USING vec0(e float[2])')",
    )
    assert.match(
      await succeed(node, 'import', 'sqlite', path, '--ignore=v_info', '--allow-loss=rows'),
      /Rows are missing.*: v\n/,
    )
    await succeed(node, 'import', 'sqlite', path, '--table=v_rowids')
    assert.deepEqual((await node.db.tables.list()).sort(), ['v_notes', 'v_rowids'])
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
    assert.deepEqual(await node.db.tables.list(), [])
    await succeed(node, 'import', 'sqlite', path, '--table=b', '--ignore=b.t', '--rename=b=c')
    assert.deepEqual(await node.db.tables.get('c').query({ limit: 9 }), [{ id: 4 }, { id: 5 }])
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
      (await node.db.tables.list()).filter((name) => name.length === 1),
      ['a'],
    )
    createFile(node, 'two.db', 'DELETE FROM b')
    await succeed(node, 'import', 'sqlite', path)
    assert.deepEqual((await node.db.tables.list()).sort(), ['a', 'b'])
    assert.equal(await node.db.tables.get('b').count(), 1)
  },

  async 'an export is consistent while transactions write'(node) {
    const { db } = node
    const tables = await Promise.all(
      ['credits', 'debits'].map((name) => db.tables.create(name, { schema: { n: 'integer' } })),
    )
    for (const table of tables) await table.insert(Array.from({ length: 2_000 }, (_, id) => ({ id, n: 0 })))
    await db.tables
      .create('renamed', { schema: { a: 'string', b: 'string' } })
      .then((table) => table.insert([{ id: 1, a: 'a', b: 'b' }]))
    await db.tables.dropField('renamed', 'a')
    await db.tables.renameField('renamed', 'b', 'c')
    const [path, done] = [join(node.directory, 'live.db'), new AbortController()]
    const exporting = succeed(node, 'export', 'sqlite', path).finally(() => done.abort())
    while (!done.signal.aborted)
      await db.transaction(async (tx) => {
        for (const table of tables) await tx.table(table).update([0, 1_999], { n: increment(1) })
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
    await dropAllTables(node.db)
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
          await db.tables.create(name, {
            id: 'string',
            dimension: 2,
            analyzer: 'english',
            indexes: ['extra["big"]'],
          })
        ).insert([rowOf(name)])
      await (await db.tables.create('files', { schema: { data: 'bytes' } })).insert([
        { id: 1, data: Uint8Array.of(255) },
      ])
      await db.close()
      const { code, err } = await runHoldfast(sub, ['export', 'sqlite', path, '--data-dir', dataDir])
      assert.equal(code, 0, err)
      assert.deepEqual(await readdir(directory), ['all.db', 'data'])
      await succeed(node, 'import', 'sqlite', path)
      assert.deepEqual(await node.db.tables.get('files').get([1]), [{ id: 1, data: Uint8Array.of(255) }])
      for (const name of names) {
        const copy = node.db.tables.get(name)
        assert.deepEqual((await copy.search('leader', { fields: ['*'] }))[0]?.row, rowOf(name))
        assert.deepEqual(await copy.listIndexes(), ['extra["big"]'])
      }
    },
  )
})
