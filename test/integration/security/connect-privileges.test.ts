/** A restricted user can do nothing through `connect()` that the Redis and Milvus ports deny. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { Redis } from 'ioredis'
import type { MemberAnswer } from '../../../src/api/operations/commit-operations.ts'
import { OPERATIONS } from '../../../src/api/operations/table.ts'
import { connect, type Database, type HoldfastError, type Transaction } from '../../../src/index.ts'
import { REDIS_COMMANDS } from '../../../src/redis/redis-commands.ts'
import { METHOD_PRIVILEGES } from '../../../src/server/tables/call/method-privileges.ts'
import { readEndpointsJson } from '../holdfast-process.ts'
import { succeeded } from '../milvus-client.ts'
import { SAMPLE_PROCEDURES, sampleCalls, sampleFrames, withRawCalls } from '../operation-samples.ts'
import { addUser, type GrantSpec, ROOT_PASSWORD, startRbacNode } from '../rbac-node.ts'

type Fixture = {
  readonly root: Database
  readonly admin: Redis
  readonly port: number
  /** Creates a user and returns its URL. */
  readonly user: (name: string, rules: string, grants?: readonly GrantSpec[]) => Promise<string>
}

/** Listing operations need no privilege on a key or collection, and return only what the user may see. */
const LISTINGS = [
  'activity',
  'aliases',
  'browse.databases',
  'browse.keys',
  'commandKeys',
  'health',
  'list',
  'reportShed',
]
const ALL_COMMANDS = '+@all'
const grantsOn = (collection: string): GrantSpec[] => [['CollectionAdmin', 'default', collection]]

/** Whether the call was denied. Any other result counts as allowed. */
async function isDenied(call: Promise<unknown>): Promise<boolean> {
  const result = await call.catch((error: unknown) => error)
  const { answers } = (result ?? {}) as { readonly answers?: readonly MemberAnswer[] }
  return answers === undefined ? isDenial(result) : answers.every(([, answer]) => isDenial(answer))
}

function isDenial(result: unknown): boolean {
  const { code, message, text } = (result ?? {}) as Partial<HoldfastError> & { readonly text?: string }
  return code === 'permissionDenied' || code === 'NOPERM' || (text ?? message ?? '').startsWith('NOPERM')
}

/** A batch leaves a denied read unanswered. */
async function answersNothing(batch: Promise<unknown>): Promise<boolean> {
  return ((await batch) as unknown[]).every((result) => result === null)
}

/** The operations of the table that are not denied. */
async function allowedOperations(url: string, key: string, collection: string): Promise<string[]> {
  const samples = sampleCalls(key, collection)
  assert.deepEqual(Object.keys(samples).sort(), Object.keys(OPERATIONS).sort())
  const allowed: string[] = []
  await withRawCalls(url, async (call) => {
    for (const [name, args] of Object.entries(samples))
      if (!(await (name === 'readBatch' ? answersNothing : isDenied)(call(name, args)))) allowed.push(name)
  })
  return allowed.sort()
}

/** The kinds of `sampleFrames` of which a frame is not denied. */
async function allowedFrames(url: string, key: string, collection: string): Promise<string[]> {
  const allowed = new Set<string>()
  await withRawCalls(url, async (call) => {
    for (const [kind, frames] of Object.entries(sampleFrames(key, collection)))
      for (const frame of frames) {
        const sent = call('rowCommits', [frame])
        // A node refuses a whole frame for one denied command. The handle then sends each member alone.
        const isSplit = await sent.then(
          () => false,
          ({ message }: HoldfastError) => message.includes('invalid or denied command'),
        )
        if (!isSplit && !(await isDenied(sent))) allowed.add(kind)
      }
  })
  return [...allowed]
}

function operationsWhere(
  isWanted: (privilege: (typeof OPERATIONS)['list']['privilege']) => boolean,
): string[] {
  const entries = Object.entries(OPERATIONS).filter(
    ([name, { privilege }]) => LISTINGS.includes(name) || isWanted(privilege),
  )
  return entries.map(([name]) => name).sort()
}

test('restricted users', async (t) => {
  const node = await startRbacNode(t, SAMPLE_PROCEDURES)
  const { port } = (await readEndpointsJson(node.directory)).redis
  const root = await connect(`holdfast://:${ROOT_PASSWORD}@127.0.0.1:${port}`)
  const admin = new Redis({ port, password: ROOT_PASSWORD, retryStrategy: null })
  const user: Fixture['user'] = async (name, rules, grants = []) => {
    await addUser(node, name, grants)
    await admin.call('ACL', 'SETUSER', name, ...rules.split(' '))
    return `holdfast://${name}:${name}-secret@127.0.0.1:${port}`
  }
  try {
    for (const name of ['mine', 'theirs'])
      await (await root.tables.create(name, { dimension: 2 })).insert([{ id: 1, vector: [3, 4] }])
    await succeeded(node.root.createAlias({ collection_name: 'theirs', alias: 'shortcut' }))
    await succeeded(node.root.createDatabase({ db_name: 'other' }))
    const fixture = { root, admin, port, user }
    await t.test('every operation needs its privilege on the keys and collections that it names', () =>
      checkTable(fixture),
    )
    await t.test('every command is allowed or denied as on the Redis port', () => checkCommands(fixture))
    await t.test('ACL rules apply to transactions, scripts, channels and databases', (inner) =>
      checkIndirect(inner, fixture),
    )
    await t.test('an atomic commit requires permission for each of its operations', (inner) =>
      checkCommits(inner, fixture),
    )
    await t.test('a transaction reads and writes only what its user may', (inner) =>
      checkTransactions(inner, fixture),
    )
    await t.test('an ACL rule change ends blocking commands and subscriptions', (inner) =>
      checkChanges(inner, fixture),
    )
    await t.test('a reader keeps its access through the documented schema change', (inner) =>
      checkSchemaChange(inner, fixture, node),
    )
    await t.test('a reference needs grants on both tables, and its cascade only on the parent', () =>
      checkReferences(fixture),
    )
    await t.test('a migration runs once with the grants that its guide lists', () => checkMigration(fixture))
  } finally {
    admin.disconnect()
    await root.close()
  }
})

async function checkTable({ root, user }: Fixture): Promise<void> {
  for (const { privilege } of Object.values(OPERATIONS))
    for (const method of privilege === 'admin' ? [] : (privilege.methods ?? []))
      assert(METHOD_PRIVILEGES.has(method), method)
  // `browse.keys` still needs the permission for SCAN.
  assert.deepEqual(await allowedOperations(await user('nobody', '-@all'), 'app:q', 'mine'), [
    'activity',
    'aliases',
    'browse.databases',
    'commandKeys',
    'health',
    'list',
    'reportShed',
  ])
  const app = await user('app', `${ALL_COMMANDS} ~app:*`, grantsOn('mine'))
  for (const collection of ['theirs', 'shortcut', 'missing'])
    assert.deepEqual(await allowedOperations(app, 'secret', collection), LISTINGS)
  assert.deepEqual(await allowedOperations(`${app}/other`, 'secret', 'mine'), LISTINGS)
  assert.deepEqual(await allowedFrames(app, 'app:q', 'theirs'), [])
  assert.deepEqual(await allowedFrames(app, 'secret', 'mine'), ['rowsOnly'])
  assert.deepEqual(await allowedFrames(app, 'app:q', 'mine'), ['withKeys', 'rowsOnly'])
  assert.deepEqual(await root.tables.get('theirs').get([1]), [{ id: 1, vector: [3, 4] }])
  assert.equal(await root.keys.has('secret'), false)
  await withRawCalls(app, async (call) =>
    assert.deepEqual([await call('list', []), await call('aliases', [])], [['mine'], {}]),
  )

  // Redis ACL rules give no access to collections, and Milvus grants give no access to keys.
  assert.deepEqual(
    await allowedOperations(app, 'app:q', 'theirs'),
    operationsWhere((privilege) => privilege !== 'admin' && privilege.methods === undefined),
  )
  assert.deepEqual(
    await allowedOperations(app, 'secret', 'mine'),
    operationsWhere((privilege) => privilege !== 'admin' && privilege.commands === undefined).filter(
      // These need a privilege on the database.
      (name) => !/^(drop|rename|(alter|drop|rename)Field|setExpiry|rebuild\..*)$/.test(name),
    ),
  )
  const reader = await user('reader', '+@read ~*', [['CollectionReadOnly', 'default', 'mine']])
  for (const name of await allowedOperations(reader, 'app:q', 'mine'))
    if (name !== 'create') assert.equal(OPERATIONS[name as 'list'].retry, 'read', name)
  assert.deepEqual(await allowedFrames(reader, 'app:q', 'mine'), [])
  const almostAdmin = await user('almost', `${ALL_COMMANDS} ~*`, [['All', '*', '*']])
  assert.deepEqual(
    await allowedOperations(almostAdmin, 'q', 'scratch'),
    operationsWhere((privilege) => privilege !== 'admin'),
  )
}

/** Compares a plain connection with both paths of `connect()`: a command sent directly, and one wrapped in HOLDFAST.CALL. */
async function checkCommands({ port, user }: Fixture): Promise<void> {
  const url = await user('limited', '+@read +@list +@transaction +publish -keys %R~1 ~2 &2')
  const plain = new Redis({ port, username: 'limited', password: 'limited-secret', enableReadyCheck: false })
  const commands = REDIS_COMMANDS.entries
    .flatMap(({ info, subcommands }) => [info, ...subcommands])
    .flatMap(({ name, arity }) =>
      ['1', '2', '3'].map((word) =>
        [...name.split('|'), ...Array<string>(Math.abs(arity)).fill(word)].slice(0, Math.abs(arity)),
      ),
    )
    .filter((words) => {
      const entry = REDIS_COMMANDS.resolve(words)
      return entry.kind === 'entry' && entry.run === null
    })
  const verdicts = new Set<boolean>()
  await withRawCalls(url, async (call) => {
    for (const words of commands) {
      // In a transaction, so that no command blocks.
      const expected = await isDenied(
        plain
          .multi([['call', ...words]])
          .exec()
          .catch((error: { previousErrors: Error[] }) => error.previousErrors[0]),
      )
      const found = [await isDenied(call('command', [words])), await isDenied(call('transaction', [[words]]))]
      assert.deepEqual(found, [expected, expected], words.join(' '))
      verdicts.add(expected)
    }
  }).finally(() => plain.disconnect())
  assert(commands.length > 500 && verdicts.size === 2)
}

async function checkIndirect(t: TestContext, { root, user }: Fixture): Promise<void> {
  const url = await user('indirect', `${ALL_COMMANDS} -multi -select ~app:* &app:*`)
  const db = await connect(url)
  t.after(() => db.close())
  const script = "return redis.call('SET', 'secret', ARGV[1])"
  await assert.rejects(db.keys.transaction([['SET', 'app:k', 1]]), { code: 'NOPERM', message: /multi/ })
  // The second value is too long for a plain command, and goes inside HOLDFAST.CALL.
  for (const value of ['v', 'v'.repeat(2 ** 21)]) {
    await assert.rejects(db.keys.command('EVAL', script, 0, value), /permissions/)
    await assert.rejects(db.keys.set('secret', value), { code: 'NOPERM' })
    await assert.rejects(db.publish('secret', value), { code: 'NOPERM' })
  }
  await assert.rejects(db.keys.command('BLPOP', 'app:q', 'secret', 0), { code: 'NOPERM' })
  await assert.rejects(db.subscribe(['app:news', 'secret']), { code: 'NOPERM' })
  await assert.rejects(db.subscribe('*', { pattern: true }), { code: 'NOPERM' })
  await assert.rejects(connect(url, { redisDatabase: 1 }), { code: 'NOPERM' })
  await withRawCalls(url, async (call) => {
    // Number() accepts the key count `0x1` but the ACL parser does not, so the call must be rejected.
    await assert.rejects(call('wait', [['blmpop', '0', '0x1', 'secret', 'left'], true]), {
      code: 'parameterInvalid',
    })
    assert.match(JSON.stringify(await call('command', [['blpop', 'app:\u0141', '0']])), /byte strings/)
    assert.match(
      JSON.stringify(await call('command', [['holdfast.scan', '0']]).catch(String)),
      /unknown command/,
    )
  })
  assert.deepEqual([await root.keys.has('secret'), await root.keys.has('app:k')], [false, false])
}

async function checkCommits(t: TestContext, { root, user }: Fixture): Promise<void> {
  const rows = await root.tables.create('upserted', { dimension: 2 })
  const url = await user('committer', `${ALL_COMMANDS} -del ~app:*`, [['Upsert', 'default', 'upserted']])
  const db = await connect(url, { redisDatabase: 2 })
  t.after(() => db.close())
  const row = { id: 1, vector: [1, 2] }
  const allowed = () => db.atomic().check('app:doc', null).upsertRows('upserted', [row]).set('app:doc', 1)
  for (const denied of [
    allowed().check('secret', null),
    allowed().set('secret', 1),
    allowed().delete('app:doc'),
    allowed().deleteManyRows('upserted', { filter: 'id > 1' }),
    allowed().upsertRows('shortcut', [row]),
  ])
    assert(await isDenied(denied.commit()))
  assert.deepEqual([await rows.count(), await db.keys.has('app:doc')], [0, false])
  assert.deepEqual([(await allowed().commit()).ok, (await allowed().commit()).ok], [true, false])
  assert.deepEqual(
    [await rows.count(), await db.keys.has('app:doc'), await root.keys.has('app:doc')],
    [1, true, false],
  )
}

async function checkTransactions(t: TestContext, { root, user }: Fixture): Promise<void> {
  const rows = await root.tables.create('inbox', { schema: { n: 'integer' } })
  const grants = (['Insert', 'Upsert', 'Delete', 'CreateIndex'] as const).map(
    (name): GrantSpec => [name, 'default', 'inbox'],
  )
  const url = await user('sender', `${ALL_COMMANDS} ~app:*`, grants)
  const db = await connect(url)
  t.after(() => db.close())
  const insertAnd = (more: (tx: Transaction) => unknown): Promise<unknown> =>
    db.transaction((tx) =>
      tx
        .table(rows)
        .insert([{ id: 1, n: 1 }])
        .then(() => more(tx)),
    )
  const denied: ((tx: Transaction) => unknown)[] = [
    (tx) => tx.table(rows).count(),
    (tx) => tx.table(rows).update([1], { n: 2 }),
    (tx) => tx.table(rows).delete([1]),
    (tx) => tx.table(rows).upsert([{ id: 1, n: 2 }], { by: 'id' }),
    (tx) => tx.table('shortcut').get([1]),
    (tx) => tx.keys.get('secret'),
    (tx) => tx.enqueue('secret', 1),
  ]
  for (const more of denied) assert(await isDenied(insertAnd(more)), String(more))
  assert(await isDenied(db.tables.get('inbox').delete([1], { returning: true })))
  assert(await isDenied(db.tables.get('inbox').createIndex('n', { unique: true })))
  assert(await isDenied(db.atomic().updateRows(rows, [1], { n: 2 }).commit()))
  assert(await isDenied(db.tables.get('inbox').upsert([{ id: 1, n: 2 }], { by: 'id' })))
  assert(
    await isDenied(
      db
        .atomic()
        .upsertRows(rows, [{ id: 1, n: 2 }], { by: 'id' })
        .commit(),
    ),
  )
  const added = [{ id: 1, n: 2 }]
  assert(await isDenied(db.tables.get('inbox').upsert(added, { update: {}, returning: true })))
  assert(await isDenied(db.atomic().upsertRows(rows, added, { update: {} }).commit()))
  assert(await isDenied(insertAnd((tx) => tx.table(rows).upsert(added, { update: {} }))))
  // The commit checks its statements again.
  await withRawCalls(url, async (call) => {
    for (const statement of [
      ['Query', 'inbox', 'count', [{}]],
      ['Delete', 'inbox', [1]],
    ])
      assert(await isDenied(call('rowCommits', [[['transact', [], [], [[statement, { digest: '' }]], {}]]])))
    const update = ['transact', [], [], [[['Update', 'inbox', [1], [], { changes: { n: 2 } }], 'staged']], {}]
    assert(await isDenied(call('rowCommits', [[update, update]])))
  })
  assert.equal(await rows.count(), 0)
  await insertAnd((tx) => tx.keys.increment('app:sent'))
  assert.equal(await rows.count(), 1)
}

async function checkMigration({ root, user }: Fixture): Promise<void> {
  const prices = await root.tables.create('prices', { schema: { price: 'integer' } })
  await prices.insert([{ id: 1, price: 5 }])
  const grants = ['prices', 'holdfast_migrations'].map(
    (name): GrantSpec => ['CollectionReadWrite', 'default', name],
  )
  await using db = await connect(
    await user('deployer', '-@all', [...grants, ['CreateCollection', 'default', '*']]),
  )
  const migrate = () =>
    db.migrate([
      { name: 'cents', run: ({ backfill }) => backfill(prices, ({ price }) => ({ price: price * 100 })) },
    ])
  assert.deepEqual([await migrate(), await migrate()], [['cents'], []])
  assert.deepEqual(await prices.get([1]), [{ id: 1, price: 500 }])
  assert(await isDenied(db.atomic().deleteRows(prices, [1]).set('key', 1).commit()))
  assert(await isDenied(db.atomic().deleteRows('theirs', [1]).commit()))
}

async function checkReferences({ root, user }: Fixture): Promise<void> {
  let users = 0
  const as = async (
    grants: readonly GrantSpec[],
    work: (db: Database) => Promise<unknown>,
  ): Promise<void> => {
    await using db = await connect(await user(`relating${users++}`, '-@all', grants))
    await work(db)
  }
  const on = (table: string, ...privileges: GrantSpec[0][]): GrantSpec[] =>
    privileges.map((privilege) => [privilege, 'default', table])
  const rule = { from: 'postId', table: 'posts', onDelete: 'cascade' } as const
  const options = { schema: { postId: 'integer?' } } as const
  const comments = await root.tables.create('comments', options)
  const declarer = [
    ...on('posts', 'CreateIndex', 'Query'),
    ...on('comments', 'CreateIndex', 'Query', 'Delete'),
  ]
  for (const at of declarer.keys())
    await as(declarer.toSpliced(at, 1), async ({ tables }) =>
      assert(await isDenied(tables.addReference('comments', rule)), String(declarer[at])),
    )
  await as([...declarer, ['CreateCollection', 'default', '*']], async ({ tables }) => {
    assert(await isDenied(tables.addReference('comments', { ...rule, onDelete: 'setNull' })))
    assert(await isDenied(tables.create('likes', { ...options, references: [rule] })))
    await tables.addReference('comments', rule)
    assert(await isDenied(tables.dropReference('comments', rule)))
  })
  assert(!(await root.tables.list()).includes('likes'))

  // A rename does not bind the waiting rule. The next call on the child does, without any further grant.
  await (await root.tables.create('drafts', { schema: {} })).insert([{ id: 1 }])
  await root.tables.rename('drafts', 'posts')
  await as(on('comments', 'CollectionReadOnly'), ({ tables }) =>
    tables.create('comments', { ...options, references: [rule] }),
  )
  await as(on('comments', 'Insert'), ({ tables }) => tables.get('comments').insert([{ id: 1, postId: 1 }]))
  await as(on('posts', 'Delete'), ({ tables }) => tables.get('posts').delete([1]))
  assert.equal(await comments.count(), 0)
  await as(on('comments', 'DropIndex'), ({ tables }) => tables.dropReference('comments', rule))
  await comments.insert([{ id: 1, postId: 1 }])
}

async function checkChanges(t: TestContext, { admin, user }: Fixture): Promise<void> {
  const db = await connect(await user('leaving', `${ALL_COMMANDS} ~* &*`, grantsOn('mine')))
  t.after(() => db.close())
  const subscription = await db.subscribe('news')
  const ended = [
    assert.rejects(db.keys.command('BLPOP', 'empty', 0), { code: 'NOPERM' }),
    assert.rejects(subscription[Symbol.asyncIterator]().next(), { code: 'NOPERM' }),
  ]
  await delay(100)
  await admin.call('ACL', 'SETUSER', 'leaving', 'resetkeys', 'resetchannels')
  await Promise.all(ended)
  await db.tables.get('mine').count()
  await admin.call('ACL', 'DELUSER', 'leaving')
  await assert.rejects(db.tables.get('mine').count(), { code: 'WRONGPASS' })
  await assert.rejects(db.keys.get('k'), { code: /WRONGPASS|NOAUTH/ })
}

async function checkSchemaChange(
  t: TestContext,
  { root, user }: Fixture,
  node: Awaited<ReturnType<typeof startRbacNode>>,
): Promise<void> {
  const login = async (name: string, ...grants: GrantSpec[]): Promise<Database['tables']> => {
    const db = await connect(await user(name, '-@all', grants))
    t.after(() => db.close())
    return db.tables
  }
  const options = { dimension: 2, schema: { body: 'string' }, indexes: ['body'] } as const
  await root.tables.create('docs', options)
  const reader = await login('viewer', ['CollectionReadOnly', 'default', 'docs'])
  const docs = await reader.create('docs', options)
  assert(await isDenied(reader.create('docs', { ...options, schema: { body: 'string', note: 'string?' } })))
  await assert.rejects(docs.delete([1]), {
    code: 'permissionDenied',
    message: "user 'viewer' lacks the privilege Delete; ask an administrator to grant it",
  })

  const renames: GrantSpec = ['RenameCollection', '*', '*']
  const rename = (collections: Database['tables']) =>
    collections.rename('docs', 'docs_v1', { keepAlias: true })
  assert(await isDenied(rename(await login('renamer', renames))))
  await rename(await login('migrator', renames, ['CreateAlias', 'default', 'docs']))
  assert.equal(await docs.count(), 0)

  await (await root.tables.create('docs_v2', options)).insert([{ id: 1, body: 'new', vector: [1, 2] }])
  const grant = { privilege: 'CollectionReadOnly', db_name: 'default', collection_name: 'docs_v2' }
  await succeeded(node.root.grantPrivilegeV2({ role: 'viewer', ...grant }))
  await root.tables.setAlias('docs', 'docs_v2')
  await root.tables.drop('docs_v1')
  assert.equal(await (await reader.create('docs', options)).count(), 1)
  const writes: GrantSpec = ['CollectionReadWrite', 'default', 'docs_v2']
  const defines: GrantSpec = ['DatabaseAdmin', 'default', '*']
  assert(await isDenied((await login('row_writer', writes)).rebuild('docs', options)))
  assert(await isDenied((await login('definer', defines)).rebuild('docs', options)))
  await (await login('rebuilder', writes, defines)).rebuild(
    'docs',
    options,
    (row) => ({
      ...row,
      body: 'rebuilt',
    }),
    { key: 'body' },
  )
  assert.equal((await docs.get([1]))[0]?.body, 'rebuilt')

  await checkReplacement({ root, user })
  // The table's readers keep their grants.
  assert.equal(await docs.count(), 1)

  await succeeded(node.root.releaseCollection({ collection_name: 'docs_v2' }))
  assert(await isDenied(reader.create('docs', options)))
}

/** `docs` is an alias of `docs_v2`, which has one row. */
async function checkReplacement({ root, user }: Pick<Fixture, 'root' | 'user'>): Promise<void> {
  // A replacement needs more than the grants of an ordinary restore.
  const saved = { table: 'docs', snapshot: 'saved' }
  await root.snapshots.create('docs', 'saved')
  await root.tables.get('docs').delete([1])
  await using restorer = await connect(await user('restorer', '-@all', [['RestoreSnapshot', 'default', '*']]))
  assert(await isDenied(restorer.snapshots.restore(saved, 'docs', { replace: true })))
  const needed: GrantSpec[] = [
    ['DropCollection', 'default', '*'],
    ['Insert', 'default', 'docs_v2'],
    ['Query', 'default', 'docs_v2'],
  ]
  for (const at of needed.keys()) {
    await using lacking = await connect(await user(`lacking${at}`, '-@all', needed.toSpliced(at, 1)))
    assert(await isDenied(lacking.snapshots.startRestore(saved, 'docs', { replace: true })))
  }
  await using replacer = await connect(await user('replacer', '-@all', needed))
  const { url } = await root.snapshots.create('theirs', 'foreign')
  for (const [from, target, mode] of [
    [{ table: 'theirs', snapshot: 'foreign' }, 'docs', { replace: true }],
    [{ url }, 'docs', { replace: true }],
    [saved, 'theirs', { replace: true }],
    [saved, 'docs', { replace: true, allowSchemaChange: true }],
    [saved, 'docs_copy', {}],
  ] as const)
    assert(await isDenied(replacer.snapshots.startRestore(from, target, mode)))
  await replacer.snapshots.restore(saved, 'docs', { replace: true })

  // The first read of a restored table needs no privilege to load it.
  const job = await root.snapshots.startRestore(saved, 'docs_copy')
  while ((await root.snapshots.job(job)).state !== 'Completed') await delay(10)
  assert(await isDenied(replacer.snapshots.job(job)))
  await using querier = await connect(await user('querier', '-@all', [['Query', 'default', 'docs_copy']]))
  assert.equal((await querier.tables.get('docs_copy').get([1])).length, 1)
}
