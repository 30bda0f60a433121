/** Imports, exports and descriptions of tables that have references. */

import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { test } from 'node:test'
import type { Database } from '../../../src/index.ts'
import { RemoteTransport } from '../../../src/library/remote/remote-transport.ts'
import { BATCH_ROWS_MAX } from '../../../src/transfer/import/source.ts'
import { type CliNode, dropAllTables, importTables, startCliNode, suggestedWords } from '../cli-node.ts'
import { readEndpointsJson } from '../holdfast-process.ts'

const VIOLATION = { code: 'foreignKeyViolation' }
/** The child sorts before its parent, the tables form a cycle, and the first employee refers to a later one. */
const COMPANY = `
  CREATE TABLE employees (id INTEGER PRIMARY KEY, team INT NOT NULL REFERENCES teams ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
    boss INT DEFAULT 2 REFERENCES employees ON DELETE SET NULL);
  CREATE TABLE teams (id INTEGER PRIMARY KEY, lead INT REFERENCES employees);
  INSERT INTO employees VALUES (1, 1, 2), (2, 2, NULL); INSERT INTO teams VALUES (1, 1), (2, 2)`

function createFile({ directory }: CliNode, name: string, sql: string): string {
  using file = new DatabaseSync(join(directory, name), { enableForeignKeyConstraints: false })
  file.exec(sql)
  return join(directory, name)
}

async function succeed({ run }: CliNode, ...words: string[]): Promise<string> {
  const { code, out, err } = await run(words)
  assert.equal(code, 0, err)
  return out + err
}

async function referencesOf({ tables }: Database): Promise<Record<string, unknown>> {
  const names = await tables.list()
  return Object.fromEntries(
    await Promise.all(names.map(async (name) => [name, (await tables.describe(name)).references])),
  )
}

async function checkCompany({ tables }: Database): Promise<void> {
  assert.deepEqual((await tables.list()).sort(), ['employees', 'teams'])
  const [employees, teams] = [tables.get('employees'), tables.get('teams')]
  await assert.rejects(employees.insert([{ team: 9 }]), VIOLATION)
  await assert.rejects(teams.update([1], { lead: 9 }), VIOLATION)
  await teams.delete([2])
  assert.deepEqual(await employees.query({ limit: 9 }), [{ id: 1, team: 1, boss: null }])
}

async function createBlog({ tables }: Database): Promise<void> {
  const posts = await tables.create('posts', { schema: { slug: 'string' }, unique: ['slug'] })
  const comments = await tables.create('comments', {
    schema: { post: 'string', replyTo: 'integer?' },
    references: [
      { from: 'post', table: 'posts', to: 'slug', onDelete: 'cascade' },
      { from: 'replyTo', table: 'comments', onDelete: 'setNull' },
    ],
  })
  await posts.insert([{ id: 1, slug: 'a' }])
  await comments.insert([
    { id: 1, post: 'a', replyTo: 2 },
    { id: 2, post: 'a' },
  ])
}

const CASES: Record<string, (node: CliNode) => Promise<void>> = {
  async 'a SQL import keeps cycles and self references, even with --no-load'(node) {
    const path = createFile(node, 'company.db', COMPANY)
    const { err } = await importTables(node, 'sqlite', path, '--no-load')
    assert.match(err, /teams: loading the table despite --no-load/)
    assert.match((await node.run(['import', 'sqlite', path])).err, /already exist: employees, teams/)
    await checkCompany(node.db)
  },

  async 'an import that stopped between its renames keeps its references'(node) {
    const path = createFile(node, 'renames.db', COMPANY)
    await node.run(['import', 'sqlite', path], {
      writeError: (text) => assert(!text.startsWith('employees: imported')),
    })
    assert.equal((await node.db.tables.list()).filter((name) => name.startsWith('_import_')).length, 1)
    await importTables(node, 'sqlite', path)
    await checkCompany(node.db)
  },

  async 'the staging tables of a killed import are dropped although they form a cycle'(node) {
    const path = createFile(node, 'killed.db', COMPANY)
    const call = Reflect.get(RemoteTransport.prototype, 'call') as (...args: unknown[]) => unknown
    const stop = test.mock.method(
      RemoteTransport.prototype,
      'call',
      function (this: RemoteTransport, ...args: unknown[]) {
        return args[0] === 'rename' ? Promise.reject(new Error('killed')) : call.apply(this, args)
      },
    )
    await node.run(['import', 'sqlite', path]).finally(() => stop.mock.restore())
    assert.equal(Object.values(await referencesOf(node.db)).flat().length, 3)
    await importTables(node, 'sqlite', path)
    await checkCompany(node.db)
  },

  async 'rows without a parent fail the import and its dry run, unless the loss is accepted'(node) {
    const path = createFile(
      node,
      'orphans.db',
      `${COMPANY}; INSERT INTO employees VALUES (3, 7, 1), (4, 8, 1)`,
    )
    assert.equal((await node.run(['import', 'sqlite', path, '--dry-run'])).code, 1)
    const { code, err } = await node.run(['import', 'sqlite', path])
    assert.deepEqual([code, await node.db.tables.list()], [1, []])
    const query = /\(team\) to teams, because the source lacks the parent of 2 rows; .*: (SELECT .*)/.exec(
      err,
    )
    using file = new DatabaseSync(path)
    assert.deepEqual(
      file
        .prepare(query?.[1] ?? assert.fail(err))
        .all()
        .map(Object.values),
      [[7], [8]],
    )
    const { employees } = await importTables<'employees'>(node, ...suggestedWords(err))
    await employees.insert([{ team: 9 }])
    await assert.rejects(employees.insert([{ team: 1, boss: 9 }]), VIOLATION)
  },

  async 'a reference that only the node refuses leaves no table, unless the loss is accepted'(node) {
    // The conversion makes a parent's value differ from its child's.
    const path = createFile(
      node,
      'converted.db',
      `${COMPANY}; CREATE TABLE words (word TEXT PRIMARY KEY); CREATE TABLE uses (word TEXT REFERENCES words);
      INSERT INTO words VALUES ('a '); INSERT INTO uses VALUES ('a ')`,
    )
    const { code, err } = await node.run(['import', 'sqlite', path, '--type=words.word=trimmed'])
    assert.deepEqual([code, await node.db.tables.list()], [1, []])
    assert.match(err, /because a row of 'uses' has word = "a ", but 'words' has no row/)
    const { summary } = await importTables(node, ...suggestedWords(err))
    assert.match(summary, /not enforced: uses\n/)
    assert.deepEqual((await node.db.tables.describe('uses')).references, [])
  },

  async 'a dry run reports the rules that cannot hold'(node) {
    const path = createFile(
      node,
      'unfit.db',
      `CREATE TABLE a (id INTEGER PRIMARY KEY, name TEXT, n INT, UNIQUE (id, n));
      CREATE TABLE b (id INTEGER PRIMARY KEY, name TEXT REFERENCES a (name), kept INT NOT NULL REFERENCES a ON DELETE SET NULL,
        ratio REAL REFERENCES a, n INT, FOREIGN KEY (id, n) REFERENCES a (id, n))`,
    )
    const { code, err } = await node.run(['import', 'sqlite', path, '--dry-run'])
    assert.equal(code, 1)
    for (const note of [
      /\(name\) .* not unique/,
      /\(kept\) .* clears exactly/,
      /\(ratio\) .* different types/,
      /\(id, n\) .* generates/,
    ])
      assert.match(err, note)
  },

  async 'a SQLite export has foreign keys, and its import has the same references'(node) {
    const { db } = node
    await createBlog(db)
    const tenants = await db.tables.create('tenants', { shardBy: 'id', schema: {} })
    const tasks = await db.tables.create('tasks', {
      shardBy: 'tenant',
      schema: { tenant: 'integer', after: 'integer?' },
      references: [
        { from: 'tenant', table: 'tenants', onDelete: 'cascade' },
        { from: ['tenant', 'after'], table: 'tasks', onDelete: 'setNull' },
      ],
    })
    await tenants.insert([{ id: 1 }])
    await tasks.insert([
      { id: 1, tenant: 1, after: 2 },
      { id: 2, tenant: 1 },
    ])
    const [before, path] = [await referencesOf(db), join(node.directory, 'all.db')]
    assert.match(
      await succeed(node, 'export', 'sqlite', path),
      /\(tenant, after\) to tasks refuses the delete/,
    )
    assert.match(
      await succeed(node, 'export', 'sqlite', `${path}.part`, '--table=comments'),
      /not exported: the reference \(post\) to posts/,
    )
    await dropAllTables(db)
    await succeed(node, 'import', 'sqlite', path)
    assert.deepEqual(await referencesOf(db), before)

    await succeed(
      node,
      'import',
      'sqlite',
      path,
      '--table=posts',
      '--table=comments',
      '--rename=posts=p',
      '--rename=comments=c',
    )
    assert.deepEqual(
      (await db.tables.describe('c')).references.map(({ table }) => table),
      ['p', 'c'],
    )
    using file = new DatabaseSync(path)
    assert.deepEqual(file.prepare('PRAGMA foreign_key_check').all(), [])
    assert.throws(() => file.exec("INSERT INTO comments VALUES (3, 'b', NULL)"), /FOREIGN KEY/)
    file.exec('DELETE FROM posts')
    assert.deepEqual(file.prepare('SELECT * FROM comments').all(), [])
  },

  async 'the copy of one table keeps its references, and loses one only if that is allowed'(node) {
    const { db } = node
    await createBlog(db)
    const before = await referencesOf(db)
    const [comments, posts] = [join(node.directory, 'comments.jsonl'), join(node.directory, 'posts.jsonl')]
    await succeed(node, 'export', 'table', 'comments', '--to', comments)
    await succeed(node, 'export', 'table', 'posts', '--to', posts)
    const { milvus } = await readEndpointsJson(node.dataDir)
    assert.match(
      await succeed(
        node,
        'import',
        'milvus',
        `--from=127.0.0.1:${milvus?.port}`,
        '--source-collection=comments',
        '--table=copy',
      ),
      /not named comments; to add it, call db.tables.addReference\('copy', { from: \['post'\], table: 'posts', to: \['slug'\], onDelete: 'cascade' }\)/,
    )
    assert.deepEqual((await db.tables.describe('copy')).references, [
      { from: ['replyTo'], table: 'copy', to: ['id'], onDelete: 'setNull' },
    ])
    await dropAllTables(db)
    const refuse = async (reason: RegExp, ...words: string[]): Promise<void> => {
      const tables = await db.tables.list()
      const { code, err } = await node.run(['import', comments, '--table=comments', ...words])
      assert.equal(code, 1, err)
      assert.match(err, reason)
      assert.match(err, /--allow-loss rule/)
      assert.deepEqual(await db.tables.list(), tables)
    }
    await refuse(/to posts, because that table does not exist/)
    await refuse(/to posts, because that table does not exist/, '--dry-run')
    await db.tables.create('posts', { schema: { slug: 'string' }, unique: ['slug'] })
    await refuse(/would lose the reference \(post\) to posts, because .*has no row/)
    await db.tables.drop('posts')
    assert.match(
      await succeed(node, 'import', comments, '--table=comments', '--allow-loss=ttl,rule'),
      /to posts, because that table does not exist; to add it/,
    )
    await db.tables.drop('comments')
    await succeed(node, 'import', posts, '--table=posts')
    await succeed(node, 'import', comments, '--table=comments')
    assert.deepEqual(await referencesOf(db), before)
  },

  async 'a file with a row without its parent fails, and resumes once the parent exists'(node) {
    const { db } = node
    await createBlog(db)
    const path = join(node.directory, 'more.csv')
    await writeFile(path, 'id,post,replyTo\n3,a,4\n4,b,\n')
    const { code, err } = await node.run(['import', path, '--table=comments'])
    assert.equal(code, 1)
    assert.match(err, /more.csv.*post = "b", but 'posts' has no row.*\n {2}Import the parent table first/)
    await db.tables.get('posts').insert([{ id: 2, slug: 'b' }])
    await succeed(node, 'import', path, '--table=comments')
    assert.equal(await db.tables.get('comments').count(), 4)
  },

  async 'the rows of a file may refer to those of an earlier batch'(node) {
    const references = [{ from: 'previous', table: 'chain' }] as const
    const chain = await node.db.tables.create('chain', { schema: { previous: 'integer?' }, references })
    const path = join(node.directory, 'chain.csv')
    const lines = Array.from({ length: BATCH_ROWS_MAX }, (_, previous) => `${previous + 1},${previous}\n`)
    await writeFile(path, `id,previous\n0,\n${lines.join('')}`)
    await succeed(node, 'import', path, '--table=chain')
    assert.equal(await chain.count(), BATCH_ROWS_MAX + 1)
  },

  async 'describe lists the references'(node) {
    await createBlog(node.db)
    assert.match(
      await succeed(node, 'tables', 'describe', 'comments'),
      /references: +\(post\) to posts \(slug\), onDelete cascade; \(replyTo\) to comments \(id\), onDelete setNull\n/,
    )
  },
}

test('references in imports and exports', async (t) => {
  const node = await startCliNode(t)
  for (const [name, check] of Object.entries(CASES)) {
    await t.test(name, () => check(node))
    await dropAllTables(node.db)
  }
})
