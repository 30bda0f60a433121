/** Imports the schemas and server settings of PostgreSQL applications. Needs `bash tools/setup-conda.sh pgvector`. */
import assert from 'node:assert/strict'
import { chown, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { mock, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from 'pg'
import { postgresServer } from '../../../bench/application/servers.ts'
import { checkRelations, checkRules, FOREIGN_KEYS, RULES } from '../../integration/cli/foreign-keys.ts'
import {
  type CliNode,
  dropAllTables,
  importTables,
  startCliNode,
  suggestedWords,
} from '../../integration/cli-node.ts'

type Setup = { readonly node: CliNode; readonly sql: Client; readonly url: string }

const CERTIFICATES = join(import.meta.dirname, '../../support/certificates/client-tls')

const CASES: Record<string, (setup: Setup) => Promise<void>> = {
  async 'foreign keys become relations'({ node, sql, url }) {
    await sql.query(FOREIGN_KEYS)
    await checkRelations(node, 'postgres', url)
  },

  async 'partial and case-insensitive unique indexes and the actions of foreign keys are kept'({
    node,
    sql,
    url,
  }) {
    await sql.query(RULES)
    await checkRules(node, 'postgres', url)
  },

  async 'a foreign key that ignores case becomes no reference'({ node, sql, url }) {
    await sql.query(`
      CREATE EXTENSION citext; CREATE TABLE teams (name citext PRIMARY KEY);
      CREATE TABLE players (team citext REFERENCES teams ON DELETE CASCADE)`)
    const { code, out, err } = await node.run(['import', 'postgres', url, '--dry-run', '--allow-loss=rule'])
    assert.equal(code, 0, err)
    assert.match(
      err,
      /not copied: the foreign key \(team\) to teams, because it compares strings by a collation/,
    )
    assert.doesNotMatch(out, /references/)
  },

  async 'a foreign key to a partitioned table of another schema becomes one relation'({ node, sql, url }) {
    await sql.query(`
      CREATE SCHEMA sales; CREATE TABLE sales.deals (id int PRIMARY KEY) PARTITION BY RANGE (id);
      CREATE TABLE sales.rest PARTITION OF sales.deals DEFAULT; CREATE TABLE notes (deal_id int REFERENCES sales.deals)`)
    const { out, err } = await node.run(['import', 'postgres', url, '--dry-run'])
    assert(out.includes("references: [{ from: 'deal_id', table: 'sales_deals' }]"), out)
    assert(out.includes("notes: { deal: { one: 'sales_deals', from: 'deal_id' } }"), out)
    assert.doesNotMatch(err, /foreign key/)
  },

  async 'deferred keys and SET NULL of the optional columns are kept, and orphans of a NOT VALID key are reported'({
    node,
    sql,
    url,
  }) {
    await sql.query(`
      CREATE TABLE teams (org int, no int, PRIMARY KEY (org, no));
      CREATE TABLE players (id int PRIMARY KEY, org int NOT NULL, team int, mentor int REFERENCES players DEFERRABLE INITIALLY DEFERRED,
        FOREIGN KEY (org, team) REFERENCES teams ON DELETE SET NULL (team));
      CREATE TABLE fans (org int, team int, idol int, FOREIGN KEY (org, team) REFERENCES teams ON DELETE SET NULL (team));
      INSERT INTO teams VALUES (1, 1); INSERT INTO players VALUES (1, 1, 1, 2), (2, 1, NULL, 1); INSERT INTO fans VALUES (1, 1, 9);
      ALTER TABLE fans ADD FOREIGN KEY (idol) REFERENCES players NOT VALID`)
    const { teams, players, err } = await importTables<'teams' | 'players'>(
      node,
      'postgres',
      url,
      '--allow-loss=rule',
    )
    assert.match(err, /fans: not copied: the foreign key \(org, team\) to teams, because 'setNull' clears/)
    const orphans = /\(idol\) to players, because the source lacks the parent of 1 row; .*: (SELECT .*)/.exec(
      err,
    )
    assert.deepEqual((await sql.query(orphans?.[1] ?? assert.fail(err))).rows, [{ idol: 9 }])
    await assert.rejects(players.delete([2]), { code: 'foreignKeyViolation' })
    await teams.delete([1])
    assert.deepEqual(await players.get([1]), [{ id: 1, org: 1, team: null, mentor: 2 }])
  },

  async 'distinct IDs stay the IDs, and repeated ones lose no row'({ node, sql, url }) {
    await sql.query(`
      CREATE TABLE events (id bigserial, at timestamptz DEFAULT now(), n int, PRIMARY KEY (id, at));
      INSERT INTO events (n) SELECT generate_series(1, 5); DELETE FROM events WHERE id IN (1, 5);
      CREATE TABLE copy AS SELECT id, n FROM events;
      CREATE TABLE twice (id serial, n int); INSERT INTO twice VALUES (2, 1), (2, 2)`)
    const { events, copy, twice, summary } = await importTables<'events' | 'copy' | 'twice'>(
      node,
      'postgres',
      url,
      '--allow-loss=default',
    )
    for (const table of [events, copy])
      assert.deepEqual(await table.get([1, 2], { fields: ['n'] }), [{ id: 2, n: 2 }])
    assert(Number(await events.insert([{ n: 6 }])) > 5)
    assert.equal(await twice.count(), 2)
    assert.match(summary, /IDs differ.*twice/)
  },

  async 'a parent is not copied without the rows of its children'({ node, sql, url }) {
    await sql.query(`
      CREATE TABLE parent (n int); CREATE TABLE child () INHERITS (parent); CREATE TABLE grandchild () INHERITS (child);
      INSERT INTO grandchild VALUES (1)`)
    const words = ['postgres', url, '--table=parent']
    const { code, err } = await node.run(['import', ...words])
    assert.equal(code, 1)
    assert.match(err, /inherit from it: grandchild\n/)
    assert.equal(
      (await node.run(['import', ...words, '--ignore=grandchild', '--allow-loss=rows', '--dry-run'])).code,
      0,
    )
    const { grandchild, summary } = await importTables<'grandchild'>(
      node,
      ...words,
      '--table=grandchild',
      '--allow-loss=rows',
    )
    assert.equal(await grandchild.count(), 1)
    assert.match(summary, /in other tables: parent/)
  },

  async 'the summary recommends the types that give the results of the source'({ node, sql, url }) {
    await sql.query(`
      CREATE TABLE t (price numeric(10,2) DEFAULT 9.99, cash money, ratio numeric, name char(20) DEFAULT 'x', code char(2));
      INSERT INTO t VALUES (0.1, 1234.56, 9.5, 'English', 'en'), (0.2, -0.01, 100, NULL, 'de'), (NULL, NULL, 20 / 3.0, ' a', 'fr')`)
    const { err } = await node.run(['import', 'postgres', url, '--dry-run'])
    const types =
      err
        .split('These differences')[1]
        ?.split('holdfast:')[0]
        ?.match(/(?<=--type )[\w.=:]+/g) ?? []
    assert.deepEqual(types, ['t.price=scaled:2', 't.cash=scaled:2', 't.ratio=number', 't.name=trimmed'])
    const { t } = await importTables<'t'>(
      node,
      'postgres',
      url,
      '--allow-loss=rounded',
      ...types.map((type) => `--type=${type}`),
    )
    const { sum, max } = await t.aggregate({ sum: ['price', 'cash'], max: 'ratio' })
    assert.deepEqual({ ...sum, ...max }, { price: 30, cash: 123_455, ratio: 100 })
    assert.equal((await t.getBy({ name: 'English' }))?.['code'], 'en')
    await t.insert([{}])
    assert.equal((await t.getBy({ name: 'x' }))?.['price'], 999)
  },

  async 'the declarations keep computed defaults, enums and unique indexes without nulls'({
    node,
    sql,
    url,
  }) {
    await sql.query(`
      CREATE TYPE mood AS ENUM ('calm', 'it''s'); CREATE DOMAIN size AS text CHECK (VALUE IN ('s', 'm'));
      CREATE TABLE t (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), token text DEFAULT gen_random_uuid()::text, a timestamp(3) DEFAULT CURRENT_TIMESTAMP(3),
        b timestamptz DEFAULT timezone('utc', now()), c timestamp DEFAULT (now() AT TIME ZONE 'UTC'), ms bigint DEFAULT extract(epoch FROM now()) * 1000,
        day date DEFAULT now(), later timestamptz DEFAULT now() + interval '1 month', mood mood DEFAULT 'calm', moods mood[], size size,
        "Kind" varchar(9) CHECK ("Kind" IN ('a', 'b\\')), other text CHECK (other NOT IN ('a', 'b')), phone text, code text, v7 uuid DEFAULT uuidv7());
      CREATE UNIQUE INDEX ON t (phone) WHERE phone IS NOT NULL; CREATE UNIQUE INDEX ON t (code) WHERE code IS NOT NULL AND size IS NOT NULL`)
    const { t, err, summary } = await importTables<'t'>(node, 'postgres', url, '--allow-loss=default,rule')
    assert.match(summary, /source computed: t.later\n/)
    assert.deepEqual(err.match(/(?<=constraint )\w+/g), ['t_other_check'])
    const start = Date.now()
    const rows = [
      { moods: ["it's"], size: 'm', Kind: 'b\\', other: 'c', phone: '1', code: 'c' },
      { code: 'c' },
      {},
    ]
    const [row = {}] = await t.insert(rows, { returning: true })
    for (const name of ['id', 'token']) assert.match(String(row[name]), /^[\da-f-]{36}$/)
    for (const name of ['a', 'b', 'c', 'ms']) assert(Number(row[name]) >= start, name)
    assert.match((row['day'] as Date).toISOString(), /T00:00:00.000Z/)
    assert.equal(
      (
        await sql.query('SELECT WHERE uuid_extract_timestamp($1) BETWEEN $2 AND now()', [
          row['v7'],
          new Date(start),
        ])
      ).rowCount,
      1,
    )
    for (const wrong of [{ mood: 'x' }, { moods: ['x'] }, { size: 'x' }, { Kind: 'x' }, { phone: '1' }])
      await assert.rejects(t.insert([wrong]), { fields: Object.keys(wrong) })
  },

  async '--type fails on a value that does not convert, and omits such a default'({ node, sql, url }) {
    await sql.query("CREATE TABLE t (n text DEFAULT ''); INSERT INTO t SELECT generate_series(1, 30000)")
    const run = async (type: string) =>
      (await node.run(['import', 'postgres', url, '--dry-run', `--type=t.n=${type}`])).err
    assert.match(await run('boolean'), /t.n=boolean: expected a boolean .* found "2"/)
    assert.match(await run('integer'), /not copied: the default ''.*would import 30,000 rows/s)
  },

  async 'local timestamps are named in the summary, and --time-zone converts them'({ node, sql, url }) {
    await sql.query(`
      SET timezone = 'America/New_York'; ALTER DATABASE ${new URL(url).pathname.slice(1)} SET timezone = 'America/New_York';
      CREATE TABLE t (id int PRIMARY KEY, at timestamp DEFAULT now(), utc timestamp DEFAULT timezone('utc', now()), zoned timestamptz,
        paris timestamp, typed timestamp, day date DEFAULT CURRENT_DATE, fixed timestamp DEFAULT '2026-01-01', midnight timestamp DEFAULT CURRENT_DATE);
      INSERT INTO t SELECT id, x, timezone('utc', x), x, timezone('Europe/Paris', x), x, x
        FROM (VALUES (1, timestamptz '2026-01-15 12:00Z'), (7, '2026-07-15 12:00Z')) AS times (id, x)`)
    const words = [
      'postgres',
      url,
      '--type=t.paris=date:Europe/Paris',
      '--type=t.typed=date',
      '--allow-loss=default',
    ]
    const dryRun = async (...flags: string[]) =>
      (await node.run(['import', ...words, '--dry-run', ...flags])).err
    assert.match(await dryRun(), /another zone: t.at, t.typed, t.fixed, t.midnight\n/)
    for (const zone of ['CET', '+05', 'America/Nowhere'])
      assert.match(await dryRun(`--time-zone=${zone}`), /not the name of a time zone/)
    const { t, summary } = await importTables<'t'>(node, ...words, '--time-zone=America/New_York')
    assert.doesNotMatch(summary, /another zone/)
    assert.match(summary, /source computed: t.midnight\n/)
    for (const month of [1, 7]) {
      const [row = {}] = await t.get([month])
      for (const name of ['at', 'utc', 'zoned', 'paris', 'typed'])
        assert.deepEqual(row[name], new Date(`2026-0${month}-15T12:00Z`), name)
      assert.deepEqual(row['day'], new Date(`2026-0${month}-15`))
    }
    const evening = new Date('2026-01-15T22:00-05:00')
    mock.timers.enable({ apis: ['Date'], now: evening })
    const [row = {}] = await t.insert([{ id: 2 }], { returning: true }).finally(() => mock.timers.reset())
    assert.deepEqual(
      [row['at'], row['day'], row['fixed']].map(Number),
      [evening, new Date('2026-01-15'), new Date('2026-01-01T05:00Z')].map(Number),
    )
  },

  async 'a table of 101 columns is imported, and its summary stays short'({ node, sql, url }) {
    const numbers = Array.from({ length: 101 }, (_, at) => at)
    await sql.query(
      `CREATE TABLE t (${numbers.map((at) => `c${at} numeric(9,2)`).join()}); INSERT INTO t VALUES (${numbers.join()})`,
    )
    const { t, summary } = await importTables<'t'>(node, 'postgres', url, '--allow-loss=decimal')
    assert.deepEqual(await t.get([1]), [
      { id: 1, ...Object.fromEntries(numbers.map((at) => [`c${at}`, at])) },
    ])
    assert.match(summary, /^.*\n.* and 97 more\n.*the default collation en-US\n$/)
  },

  async 'a loss fails the import before it writes, and the printed command decides each one'({
    node,
    sql,
    url,
  }) {
    await sql.query(`
      SET timezone = 'America/New_York'; ALTER DATABASE ${new URL(url).pathname.slice(1)} SET timezone = 'America/New_York';
      CREATE TABLE t (id int PRIMARY KEY, a timestamp, b timestamp, price numeric(10,2), tax numeric(10,2), code text);
      CREATE UNIQUE INDEX ON t (left(code, 2));
      INSERT INTO t SELECT id, x, x, id / 10.0, 0, id FROM generate_series(1, 2) id, CAST('2026-01-15 12:00Z' AS timestamptz) x`)
    const secret = `${url.replace('bench@', 'bench:s3cr3t@')}?password=s3cr3t`
    assert.equal((await node.run(['import', 'postgres', secret, '--dry-run'])).code, 1)
    const { code, out, err } = await node.run(['import', 'postgres', secret])
    assert.deepEqual([code, out, await node.db.tables.list()], [1, '', []])
    assert.deepEqual(err.match(/(?<=^ {2})\w+(?=: [A-Z])/gm)?.sort(), ['decimal', 'unique', 'zone'])
    assert.match(err, /\n {2}zone: .*: t.a, t.b\n/)
    assert.doesNotMatch(err, /s3cr3t/)
    const { t } = await importTables<'t'>(node, ...suggestedWords(err))
    assert.deepEqual((await t.get([1]))[0]?.['a'], new Date('2026-01-15T12:00Z'))
    assert.deepEqual((await t.aggregate({ sum: 'price' })).sum, { price: 30 })
  },

  async 'a server in UTC needs no flag, and a citext key keeps ignoring case'({ node, sql, url }) {
    await sql.query(`
      CREATE EXTENSION citext; CREATE TABLE t (mail citext PRIMARY KEY, name varchar(9), at timestamp DEFAULT now());
      CREATE TABLE pairs (team int, mail citext, PRIMARY KEY (team, mail));
      INSERT INTO t VALUES ('Ada@x', 'a', '2026-01-15 12:00'); INSERT INTO pairs VALUES (1, 'Ada@x')`)
    const { t, pairs } = await importTables<'t' | 'pairs'>(node, 'postgres', url)
    assert.deepEqual((await t.get(['Ada@x']))[0]?.['at'], new Date('2026-01-15T12:00Z'))
    await assert.rejects(t.insert([{ id: 'ADA@x' }]), { code: 'uniqueViolation' })
    await assert.rejects(pairs.insert([{ team: 1, mail: 'ADA@x' }]), { code: 'uniqueViolation' })
    await t.insert([{ id: 'Bo@x' }])
  },

  async "a dry run finds where the locale's case rules differ from Unicode's"({ node, sql, url }) {
    const conflict = /cannot ignore case, because several rows have/
    for (const [at, [locale, names, note]] of (
      [
        ["ENCODING UTF8 LOCALE 'C.UTF-8'", ['İbrahim'], /takes "İbrahim" and "ibrahim" as equal/],
        ["ENCODING LATIN1 LOCALE 'C'", ['Émile', 'émile'], conflict],
        ["ENCODING SQL_ASCII LOCALE 'C'", ['Émile', 'émile'], conflict],
        ["ENCODING UTF8 LOCALE_PROVIDER icu ICU_LOCALE 'tr'", ['ILIK', 'ilik'], conflict],
        ["ENCODING UTF8 LOCALE_PROVIDER icu ICU_LOCALE 'tr'", ['ada'], /takes "I" and "ı" as equal/],
        ["ENCODING UTF8 LOCALE_PROVIDER icu ICU_LOCALE 'en'", ['Émile', 'ΟΔΟΣ', 'Ada'], null],
      ] as const
    ).entries()) {
      await sql.query(`CREATE DATABASE locale${at} TEMPLATE template0 ${locale}`)
      const source = url.replace(/\w+$/, `locale${at}`)
      const client = new Client(source)
      await client.connect()
      await client.query('CREATE TABLE t (name text); CREATE UNIQUE INDEX ON t (lower(name))')
      await client.query('INSERT INTO t SELECT unnest($1::text[])', [names]).finally(() => client.end())
      const { code, err } = await node.run(['import', 'postgres', source, '--dry-run'])
      assert.equal(code, note === null ? 0 : 1, err)
      assert.match(err, note ?? /ignores case by Unicode's case folding/)
      const { t } = await importTables<'t'>(node, 'postgres', source, '--allow-loss=unique')
      assert.equal(await t.count(), names.length)
      await node.db.tables.drop('t')
    }
  },

  async 'a schema is chosen or ignored as a whole'({ node, sql, url }) {
    await sql.query(
      'CREATE SCHEMA shop; CREATE TABLE a (); CREATE TABLE shop.b (); CREATE VIEW shop.c AS SELECT',
    )
    const run = async (flag: string) => (await node.run(['import', 'postgres', url, '--dry-run', flag])).err
    assert.deepEqual((await run('--schema=shop')).match(/\w+(?=: would)|view/g), ['view', 'shop_b'])
    assert.deepEqual((await run('--ignore-schema=shop')).match(/\w+(?=: would)|view/g), ['a'])
    assert.match(await run('--ignore-schema=shp'), /no schema 'shp'/)
  },

  async 'an import outlasts the transaction_timeout of its role'({ node, sql, url }) {
    await sql.query(
      "CREATE TABLE t AS SELECT 1 AS n; CREATE ROLE hasty LOGIN IN ROLE pg_read_all_data; ALTER ROLE hasty SET transaction_timeout = '2s'",
    )
    await sql.query('BEGIN; LOCK TABLE t')
    const release = async (): Promise<void> => {
      while ((await sql.query('SELECT FROM pg_locks WHERE NOT granted')).rowCount === 0) await sleep(20)
      await sql.query('SELECT pg_sleep(2.1); COMMIT')
    }
    const [{ t }] = await Promise.all([
      importTables<'t'>(node, 'postgres', url.replace('bench@', 'hasty@')),
      release(),
    ])
    assert.equal(await t.count(), 1)
  },

  async 'a TLS failure names the setting that resolves it'({ node, sql, url }) {
    await sql.query('CREATE TABLE t (); CREATE ROLE remote LOGIN IN ROLE pg_read_all_data')
    const run = async (query: string) =>
      (await node.run(['import', 'postgres', url.replace('bench@', 'remote@') + query, '--dry-run'])).err
    assert.match(await run('?sslmode=verify-full'), /has no TLS.*sslmode=disable/)
    const show = async (name: string) =>
      (await sql.query<Record<string, string>>(`SHOW ${name}`)).rows[0]?.[name] as string
    const [directory, rules] = [await show('data_directory'), await show('hba_file')]
    const { uid, gid } = await stat(directory)
    for (const name of ['server.crt', 'server.key']) {
      await writeFile(join(directory, name), await readFile(join(CERTIFICATES, name)), { mode: 0o600 })
      await chown(join(directory, name), uid, gid)
    }
    await writeFile(rules, 'hostssl all remote all trust\nhost all bench all trust\n')
    await sql.query('ALTER SYSTEM SET ssl = on')
    await sql.query('SELECT pg_reload_conf()')
    while ((await show('ssl')) !== 'on') await sleep(20)
    assert.match(await run(''), /unencrypted.*sslmode=verify-full/)
    assert.match(await run('?sslmode=require'), /failed verification.*sslrootcert=FILE.*sslmode=no-verify/)
    for (const query of [
      `?sslmode=verify-full&sslrootcert=${join(CERTIFICATES, 'ca.crt')}`,
      '?sslmode=no-verify',
    ])
      assert.match(await run(query), /would import/)
  },
}

test('PostgreSQL schemas and settings', async (t) => {
  const [server, node] = [await postgresServer(16), await startCliNode(t)]
  const admin = new Client(server.url)
  t.after(() => admin.end().then(() => server.stop()))
  await admin.connect()
  for (const [at, [name, check]] of Object.entries(CASES).entries()) {
    await admin.query(
      `CREATE DATABASE postgres${at} TEMPLATE template0 ENCODING UTF8 LOCALE_PROVIDER icu ICU_LOCALE 'en-US'`,
    )
    await admin.query(`ALTER DATABASE postgres${at} SET timezone = 'Etc/UTC'`)
    const url = server.url + at
    const sql = new Client(url)
    await sql.connect()
    await t.test(name, () => check({ node, sql, url }))
    await sql.end()
    await dropAllTables(node.db)
  }
})
