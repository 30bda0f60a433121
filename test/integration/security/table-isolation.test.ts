/**
 * No operation changes or reveals the rows of a table on which the user has no grant, whatever else the user holds. An operation
 * must be denied unless `SERVED` lists it. A reply must not depend on the rows, so it is compared with that for an empty table.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { Redis } from 'ioredis'
import { CREATE_OPTIONS } from '../../../src/api/arguments.ts'
import { type NodeOperations, OPERATIONS } from '../../../src/api/operations/table.ts'
import { connect, type Database, type HoldfastError, some } from '../../../src/index.ts'
import { readEndpointsJson } from '../holdfast-process.ts'
import { connectMilvus, succeeded } from '../milvus-client.ts'
import {
  allSamples,
  type RawCall,
  SAMPLE_PROCEDURES,
  sampleCalls,
  withRawCalls,
} from '../operation-samples.ts'
import { addUser, denied, type GrantSpec, ROOT_PASSWORD, startRbacNode, tokenOf } from '../rbac-node.ts'

type Attempt = {
  [Name in keyof NodeOperations]: readonly [Name, ...Parameters<NodeOperations[Name]>]
}[keyof NodeOperations]

const OPTIONS = { dimension: 2, schema: { role: 'string?', until: 'date?', since: 'date?' } } as const
const ROWS = [
  { id: 1, vector: [3, 4], role: null, until: null, since: new Date(1) },
  { id: 2, vector: [5, 6], role: 'classified', until: null, since: null },
]
const OTHER_GRANTS: readonly GrantSpec[] = [
  ['ClusterAdmin', '*', '*'],
  ['DatabaseAdmin', '*', '*'],
  ['CollectionAdmin', 'other', '*'],
  ['CollectionAdmin', 'default', 'mine'],
  ['CollectionAdmin', 'default', 'unused'],
]

const SERVED: readonly (keyof NodeOperations)[] = [
  // These name no table.
  ...([
    'command',
    'unorderedCommand',
    'transaction',
    'wait',
    'commandKeys',
    'revision',
    'health',
    'reportShed',
  ] as const),
  ...(['browse.keys', 'browse.value', 'browse.databases', 'list', 'aliases', 'activity'] as const),
  // CreateCollection includes describing the tables of the database.
  ...(['create', 'listIndexes', 'fieldHistory', 'linkedTables', 'hashTagOf', 'browse.describe'] as const),
  // DropCollection and RenameCollection are grants on every table of the database. The table's alias prevents the drop.
  ...(['drop', 'rename'] as const),
]

/** For each option of `create()`, a value that differs from the table's. */
const CHANGED_OPTIONS: Readonly<Record<keyof typeof CREATE_OPTIONS, unknown>> = {
  dimension: 3,
  metric: 'L2',
  id: 'auto',
  analyzer: 'english',
  schema: { ...OPTIONS.schema, added: 'string?' },
  indexes: ['role'],
  unique: ['role'],
  references: [{ from: 'id', table: 'mine', onDelete: 'cascade' }],
  defaults: { role: 'admin' },
  expiryField: 'since',
  vectorIndex: { M: 8 },
  onDisk: true,
  optionalVector: true,
  longStrings: true,
  hashTag: 'tag',
  shardBy: 'id',
}

function attemptsOn(name: string): Attempt[] {
  const samples = sampleCalls(`{${name}}`, name)
  assert.deepEqual(Object.keys(samples).sort(), Object.keys(OPERATIONS).sort())
  assert.deepEqual(Object.keys(CHANGED_OPTIONS).sort(), Object.keys(CREATE_OPTIONS).sort())
  const deletes = ['mine', name].map((table) => ['Delete', table, [1]] as const)
  return [
    ...Object.entries(CHANGED_OPTIONS).map(
      ([option, value]): Attempt => ['create', name, { ...OPTIONS, [option]: value }],
    ),
    ['alterField', name, 'role', { optional: false }],
    ['alterField', name, 'role', { default: 'admin' }],
    ['renameField', name, 'role', 'rank'],
    ['dropField', name, 'role'],
    ['createFromDefinition', name, { partitions: ['added'] }],
    ['createFromDefinition', name, { aliases: ['unused'] }],
    ['openRead', name, 'everyShard'],
    ['setExpiry', name, 'since'],
    ['addReference', name, { from: 'id', table: 'mine', onDelete: 'cascade' }],
    ['addReference', 'mine', { from: 'id', table: name }],
    ['rename', name, 'unused'],
    ['setAlias', 'unused', name],
    ['rowCommits', [['commit', [], [], deletes]]],
    ['command', ['flushall']],
    ...allSamples(`{${name}}`, name).map(([operation, args]) => [operation, ...args] as unknown as Attempt),
  ]
}

/** Returns the replies, without what identifies the table. */
async function repliesOn(root: Database, call: RawCall, name: string): Promise<string[]> {
  const read = () => root.tables.get(name).query({ limit: 10 })
  const [rows, replies] = [await read(), [] as string[]]
  for (const [operation, ...args] of attemptsOn(name)) {
    const what = `${operation} ${inspect(args)}`
    const reply = await call(operation, args).catch(({ code, message }: HoldfastError) => ({ code, message }))
    assert.deepEqual(await read(), rows, `${what} changed the rows`)
    // A batch returns null for a read that it declines.
    if (operation === 'readBatch') assert.deepEqual(new Set(reply as unknown[]), new Set([null]), what)
    else if (!SERVED.includes(operation))
      assert.equal((reply as HoldfastError)?.code, 'permissionDenied', what)
    if (operation === 'activity') assert.doesNotMatch(JSON.stringify(reply), /filled|vacant/)
    else if (operation !== 'hashTagOf' && operation !== 'revision')
      replies.push(
        inspect([operation, reply], { depth: null }).replaceAll(
          /filled|vacant|createdMs: \d+|changed: \[ \d+/g,
          '',
        ),
      )
  }
  return replies
}

/** Returns the row count or error code of each kind of call that reaches `filled` from `mine`. */
async function relatedReadsAs(url: string): Promise<unknown[]> {
  await using db = await connect(url)
  const tables = { mine: db.tables.get('mine', OPTIONS), filled: db.tables.get('filled', OPTIONS) }
  const { mine } = db.tables.relate(tables, {
    mine: {
      twin: { one: 'filled' },
      twins: { many: 'filled' },
      linked: { many: 'mine', through: { table: 'filled', from: 'id', to: 'id' } },
    },
  })
  const where = { twins: some({}) }
  const changes = { role: 'user' }
  const calls: (() => Promise<unknown>)[] = [
    () => mine.query({ limit: 9, with: { twins: true } }),
    () => mine.query({ limit: 9, with: { _count: { twins: true } } }),
    () => mine.query({ where }),
    () => mine.query({ limit: 9, orderBy: { twin: { role: 'asc' } } }),
    () => mine.query({ limit: 9, orderBy: { twins: { _count: 'desc' } } }),
    () => mine.query({ limit: 9, with: { linked: true } }),
    () => mine.query({ where: { linked: some({}) } }),
    () => mine.search([3, 4], { where }),
    () => mine.search([3, 4], { with: { twins: true } }),
    () => mine.aggregate({ where, groupBy: 'id' }),
    () => mine.updateMany({ where }, changes, { returning: true }),
    () => mine.deleteMany({ where }),
    async () => {
      const result = await db.atomic().updateManyRows(mine, { where }, changes).commit()
      return result.ok ? result.updated?.[0] : undefined
    },
    () => db.transaction((tx) => tx.table(mine).query({ where })),
    () => db.transaction((tx) => tx.table(mine).query({ where }), { readOnly: true }),
    () => db.transaction((tx) => tx.table(mine).updateMany({ where }, changes)),
    () => db.transaction((tx) => tx.table(mine).deleteMany({ where })),
  ]
  const outcomes: unknown[] = []
  for (const call of calls) {
    await tables.mine.upsert(ROWS)
    const outcome = await call().catch(({ code }: HoldfastError) => code)
    outcomes.push(Array.isArray(outcome) ? outcome.length : outcome)
  }
  return outcomes
}

test('a user without a grant on a table', async (t) => {
  const node = await startRbacNode(t, SAMPLE_PROCEDURES)
  const { port } = (await readEndpointsJson(node.directory)).redis
  const urlOf = (token: string): string => `holdfast://${token}@127.0.0.1:${port}`
  await using root = await connect(urlOf(`:${ROOT_PASSWORD}`))
  await succeeded(node.root.createDatabase({ db_name: 'other' }))
  for (const name of ['filled', 'vacant', 'mine']) {
    await root.tables.create(name, OPTIONS)
    await root.tables.setAlias(`${name}_alias`, name)
  }
  await root.tables.get('filled').insert(ROWS)
  const url = urlOf(await addUser(node, 'outsider', OTHER_GRANTS))
  const admin = new Redis({ port, password: ROOT_PASSWORD })
  await admin.call('ACL', 'SETUSER', 'outsider', '+@all', '~*', '&*').finally(() => admin.disconnect())

  for (const suffix of ['', '_alias'])
    await t.test(`cannot change or learn its rows by its ${suffix === '' ? 'name' : 'alias'}`, () =>
      withRawCalls(url, async (call) =>
        assert.deepEqual(
          await repliesOn(root, call, `filled${suffix}`),
          await repliesOn(root, call, `vacant${suffix}`),
        ),
      ),
    )

  await t.test('cannot read it in a read-only transaction that began on another table', async () => {
    await using db = await connect(url)
    const report = db.transaction(
      async (tx) => [await tx.table('mine').count(), await tx.table('filled').count()],
      { readOnly: true },
    )
    await assert.rejects(report, { code: 'permissionDenied' })
  })

  await t.test('cannot read it through a relation, while a user with Query on both tables can', async () => {
    const grants: GrantSpec[] = [
      ['Query', 'default', 'filled'],
      ['CollectionAdmin', 'default', 'mine'],
    ]
    assert.deepEqual(await relatedReadsAs(url), Array(17).fill('permissionDenied'))
    assert.deepEqual(await relatedReadsAs(urlOf(await addUser(node, 'reader', grants))), Array(17).fill(2))
  })

  await t.test('cannot turn its expiry off through the Milvus port', async (inner) => {
    await root.tables.setExpiry('filled', 'until')
    await addUser(node, 'creator', [['CreateCollection', 'default', '*']])
    const client = await connectMilvus(inner, node, { token: tokenOf('creator') })
    for (const property of ['ttl_field', 'collection.ttl.seconds'])
      await denied(client.dropCollectionProperties({ collection_name: 'filled', properties: [property] }))
  })

  for (const privilege of ['Insert', 'Upsert', 'Delete'])
    await t.test(`can change its fields after a grant of ${privilege}`, async () => {
      const name = `with${privilege}`
      await (await root.tables.create(name, OPTIONS)).insert(ROWS)
      await using db = await connect(
        urlOf(
          await addUser(node, name, [
            ['CreateCollection', 'default', '*'],
            [privilege, 'default', name],
          ]),
        ),
      )
      await db.tables.alterField(name, 'role', { default: 'guest', optional: false })
      await db.tables.renameField(name, 'role', 'rank')
      assert.equal((await root.tables.get(name).get([1]))[0]?.['rank'], 'guest')
    })
})
