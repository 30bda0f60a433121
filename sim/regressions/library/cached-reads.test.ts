/**
 * The first attempt of each transaction reads a counter outside `tx`, and another request then adds 10 to it. The second attempt
 * must be refused if it overwrites the counter without reading it, and must commit otherwise.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Collection, Database, Transaction } from '../../../src/api/api.ts'
import { increment } from '../../../src/api/increment.ts'
import { createRequest, ofCollection } from '../../workloads/rows/row-messages.ts'
import { type ConnectScenario, runConnected } from './connect-scenario.ts'

/** `read` is the read outside `tx`. */
type Counter = { readonly read: () => Promise<number>; readonly set: (n: number) => Promise<unknown> }
/** Adds 1 to the counter. `cached` is the value that the first attempt has read. */
type Program = (tx: Transaction, cached: number) => unknown
type Programs = Readonly<Record<string, Program>>

function scenario(name: string, script: (db: Database, parts: ConnectScenario) => Promise<void>): void {
  const node = { heartbeatMs: 200, electionTimeoutMs: 1_000 }
  test(name, () =>
    runConnected({ seed: name, nodes: 1, node }, async (parts) => script(await parts.connect(), parts)),
  )
}

async function check(
  db: Database,
  { read, set }: Counter,
  refused: Programs,
  correct: Programs,
): Promise<void> {
  const actual: Record<string, unknown> = {}
  const expected: Record<string, unknown> = {}
  for (const [name, program] of Object.entries({ ...refused, ...correct })) {
    await set(0)
    let cached: number | undefined
    const run = async (tx: Transaction): Promise<string> => {
      if (cached === undefined) {
        cached = await read()
        await db.outside(() => set(10))
      }
      await program(tx, cached)
      return 'committed'
    }
    const outcome = await db
      .transaction(run)
      .catch((error: Error) =>
        /may have used a cached value/.test(error.message) ? 'refused' : error.message,
      )
    actual[name] = [outcome, await read()]
    expected[name] = name in refused ? ['refused', 10] : ['committed', 11]
  }
  assert.deepEqual(actual, expected)
}

const valueOf = (row: Readonly<Record<string, unknown>> | null | undefined): number => Number(row?.['n'])

function counterIn(table: Collection, key: Parameters<Collection['get']>[0][number] = 1): Counter {
  return { read: async () => valueOf((await table.get([key]))[0]), set: (n) => table.update([key], { n }) }
}

async function createRows(db: Database): Promise<Collection> {
  await db.tables.create('rows', { schema: { email: 'string', n: 'integer' }, unique: ['email'] })
  const rows = db.tables.get('rows')
  await rows.insert(['own', 'other'].map((email, at) => ({ id: at + 1, email, n: 0 })))
  return rows
}

scenario('only a read that returns a cached row allows its overwrite', async (db) => {
  const rows = await createRows(db)
  const write = (tx: Transaction, n: number) => tx.table(rows).update([1], { n: n + 1 })
  const after =
    (read: (tx: Transaction) => Promise<unknown>): Program =>
    (tx, cached) =>
      read(tx).then(() => write(tx, cached))
  const nested = (email: string) => db.transaction((inner) => inner.table(rows).getBy({ email }))
  await check(
    db,
    counterIn(rows),
    {
      'getBy of another row': after((tx) => tx.table(rows).getBy({ email: 'other' })),
      'query without rows': after((tx) => tx.table(rows).query({ where: { n: -1 } })),
      count: after((tx) => tx.table(rows).count()),
      aggregate: after((tx) => tx.table(rows).aggregate({ sum: 'n' })),
      'nested read of another row': after(() => nested('other')),
      'read after the write': (tx, cached) => write(tx, cached).then(() => tx.table(rows).get([1])),
    },
    {
      getBy: async (tx) => write(tx, valueOf(await tx.table(rows).getBy({ email: 'own' }))),
      'query of one field': async (tx) =>
        write(tx, valueOf((await tx.table(rows).query({ where: { id: 1 }, fields: ['n'] }))[0])),
      'edited result': async (tx) =>
        write(tx, valueOf(Object.assign((await tx.table(rows).getBy({ email: 'own' })) ?? {}, { id: 7 }))),
      'nested read': async (tx) => write(tx, valueOf(await nested('own'))),
      'count and increment': async (tx) => {
        await tx.table(rows).count()
        await tx.table(rows).update([1], { n: increment(1) })
      },
    },
  )
})

scenario('tx.command() does not overwrite a key with a cached value', async (db) => {
  const read = async () => Number(await db.keys.get('k'))
  const increase = (tx: Transaction) => tx.command('INCR', 'k')
  await check(
    db,
    { read, set: (n) => db.keys.set('k', n) },
    {
      SET: (tx, cached) => tx.command('set', 'k', cached + 1),
      MSET: (tx, cached) => tx.command('MSET', 'other', 1, 'k', cached + 1),
    },
    {
      'SET after a read': async (tx) => tx.command('SET', 'k', Number(await tx.keys.get('k')) + 1),
      INCR: increase,
      'the name as a value': (tx) => (tx.command('SET', 'other', 'k'), increase(tx)),
      'the source of a copy': (tx) => (tx.command('COPY', 'k', 'copy'), increase(tx)),
      EXPIRE: (tx) => (tx.command('EXPIRE', 'k', 1_000), increase(tx)),
    },
  )
  const fieldOf = (fields: Record<string, string> | null) => Number(fields?.['n'])
  await check(
    db,
    { read: async () => fieldOf(await db.keys.getFields('h')), set: (n) => db.keys.setFields('h', { n }) },
    {
      'read after the write': (tx, cached) =>
        tx.keys.setFields('h', { n: cached + 1 }).then(() => tx.keys.getFields('h')),
    },
    { read: async (tx) => tx.keys.setFields('h', { n: fieldOf(await tx.keys.getFields('h')) + 1 }) },
  )
})

scenario('a cached row is recognized by a primary key of any name', async (db, { cluster }) => {
  const { milvus } = cluster.nodes[0]?.running ?? assert.fail('the node is not running')
  const request = createRequest('rows', {
    shardCount: 1,
    isKeyed: false,
    isAutoId: false,
    counters: ['n'],
  }) as {
    schema: { fields: { name: string }[] }
  }
  const [key, ...others] = request.schema.fields
  const fields = [{ ...key, name: 'pk' }, ...others.filter(({ name }) => name === 'n')]
  await milvus.execute('CreateCollection', { ...request, schema: { ...request.schema, fields } })
  await milvus.execute('LoadCollection', ofCollection('rows'))
  const rows = db.tables.get('rows')
  await rows.insert([1, 2].map((pk) => ({ pk, n: 0 })))
  const write = (tx: Transaction, n: number) => tx.table(rows).update([1], { n: n + 1 })
  await check(
    db,
    counterIn(rows),
    {
      write,
      'read of another row': (tx, cached) =>
        tx
          .table(rows)
          .first({ where: { pk: 2 } })
          .then(() => write(tx, cached)),
    },
    {
      get: async (tx) => write(tx, valueOf((await tx.table(rows).get([1]))[0])),
      query: async (tx) => write(tx, valueOf(await tx.table(rows).first({ where: { pk: 1 } }))),
      'read outside tx': async (tx) => write(tx, valueOf(await rows.first({ where: { pk: 1 } }))),
    },
  )
})

scenario('a cached row is recognized through an alias', async (db) => {
  const rows = await createRows(db)
  await db.tables.setAlias('alias', 'rows')
  const alias = db.tables.get('alias')
  for (const [read, written] of [
    [alias, rows],
    [rows, alias],
  ] as const) {
    const write = (tx: Transaction, n: number) => tx.table(written).update([1], { n: n + 1 })
    await check(
      db,
      counterIn(read),
      { write },
      {
        'get by the first name': async (tx) => write(tx, valueOf((await tx.table(read).get([1]))[0])),
        'get by the second name': async (tx) => write(tx, valueOf((await tx.table(written).get([1]))[0])),
        'read outside tx': async (tx) => write(tx, await counterIn(written).read()),
      },
    )
  }
})

scenario('a cached row of a sharded table is recognized by its tenant', async (db) => {
  await db.tables.create('docs', { schema: { tenant: 'string', n: 'integer' }, shardBy: 'tenant' })
  const docs = db.tables.get('docs')
  const [a, b] = [
    { id: 1, tenant: 'a' },
    { id: 1, tenant: 'b' },
  ]
  await docs.insert([a, b].map((key) => ({ ...key, n: 0 })))
  const write = (tx: Transaction, n: number) => tx.table(docs).update([a], { n: n + 1 })
  await check(
    db,
    counterIn(docs, a),
    { write, 'read of another tenant': (tx, cached) => docs.get([b]).then(() => write(tx, cached)) },
    { query: async (tx) => write(tx, valueOf(await tx.table(docs).first({ where: { tenant: 'a' } }))) },
  )
})

scenario('an earlier read of a dropped table does not fail the commit', async (db) => {
  const rows = await createRows(db)
  const dropped = await db.tables.create('dropped', { schema: { n: 'integer' } })
  const attempts = await db.transaction(async (tx) => {
    if (tx.attempt === 1) await dropped.get([1]).then(() => db.outside(() => db.tables.drop('dropped')))
    await tx.table(rows).update([1], { n: 1 })
    return tx.attempt
  })
  assert.deepEqual([attempts, await counterIn(rows).read()], [2, 1])
})
