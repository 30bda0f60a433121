/** The promises of docs/guide/transactions.md about retries, concurrent schema changes, starvation and upgrades. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { increment } from '../../../src/api/increment.ts'
import { gt, gte, lt, ne } from '../../../src/api/operators.ts'
import { internalCommand } from '../../../src/redis/data-request.ts'
import { writeOnce } from '../../../src/server/tables/commits/write-once.ts'
import { CommitQueues } from '../../../src/server/tables/queue/commit-queues.ts'
import { ShardReader } from '../../../src/server/tables/reader/shard-reader.ts'
import { StoredCounts } from '../../../src/server/tables/reader/stored-counts.ts'
import type { Planner } from '../../../src/server/tables/statements/row-plan.ts'
import { planUpsert, type RowSource } from '../../../src/server/tables/statements/write-rows.ts'
import { DataType } from '../../../src/state/tables/columns/schema.ts'
import { Draft } from '../../../src/state/tables/executor/draft.ts'
import { rowsOfBulk, toBulkRows } from '../../../src/state/tables/values/bulk-rows.ts'
import { outside } from '../../../test/integration/api/outside.ts'
import { makeField } from '../../../test/support/tables/arbitrary-rows.ts'
import { createRequest, updateRequest } from '../../workloads/rows/row-messages.ts'
import { runConnected } from './connect-scenario.ts'
import { intercept } from './intercept.ts'
import { beforeProposal, countProposals, withSecondQueue } from './proposals.ts'

const node = { heartbeatMs: 200, electionTimeoutMs: 1_000 }
const COUNTERS = { schema: { n: 'integer' } } as const
/** Such a write reads no rows. */
const REPLACE = { onConflict: 'replace' } as const
const VIOLATION = { code: 'uniqueViolation' }
/** Matches a command that has read rows, but not the reservation that may precede it. */
const READING = /"watches\\"/

test('a retry after a lost reply gets the original result, and does not collide with itself', () =>
  runConnected({ seed: 'retries', nodes: 2, node }, async ({ connect, loseNextReply, delayNext, wait }) => {
    const [db, other] = [await connect(), await connect()]
    const options = { ...COUNTERS, id: 'auto', unique: ['n'] } as const
    const rows = await db.tables.create('rows', options)
    const lost = async <Result>(write: () => Promise<Result>): Promise<Result> => {
      // Reconnect first, so that the lost reply is that of the write.
      await wait(2_000)
      for (let host = 0; host < 2; host++) await rows.count()
      loseNextReply()
      return write()
    }
    const [id = 0] = await lost(() => rows.insert([{ n: 1 }], { onConflict: 'error' }))
    const added = await lost(() =>
      rows.insert([{ n: 1 }, { n: 5 }], { onConflict: 'ignore', returning: true }),
    )
    assert.deepEqual(await lost(() => rows.update([id], { n: increment(1) }, { returning: true })), [
      { id, n: 2 },
    ])
    assert.deepEqual(
      [added.length, await lost(() => rows.deleteMany({ where: { n: 5 } }, { returning: true }))],
      [1, added],
    )
    const result = await lost(() =>
      db
        .atomic()
        .insertRows(rows, [{ n: 7 }])
        .commit(),
    )
    assert.deepEqual(result.ok && result.inserted, [
      (await rows.query({ where: { n: 7 } })).map((row) => row.id),
    ])
    await db.transaction(async (tx) => {
      const [row] = await tx.table(rows).get([id])
      await tx.table(rows).update([id], { n: (row?.n ?? 0) + 1 })
      await outside(() => lost(async () => assert.equal(tx.attempt, 1)))
    })
    assert.deepEqual(await rows.get([id]), [{ id, n: 3 }])

    // An attempt that arrives after its retry was refused must not apply, although it no longer conflicts.
    await wait(2_000)
    delayNext('request', 'Insert', 5_000)
    await assert.rejects(rows.insert([{ n: 7 }]), VIOLATION)
    await other.tables.get('rows').deleteMany({ where: { n: 7 } })
    await wait(6_000)
    assert.equal(await rows.count(), 1)

    const upserted = await lost(() => rows.upsert([{ n: 8 }, { n: 3 }], { by: 'n' }))
    assert.deepEqual(upserted, [(await rows.getBy({ n: 8 }))?.id, id])
  }))

test('queued updates of one row share a write, and each applies once with its own result', (t) =>
  runConnected({ seed: 'folded', nodes: 1, node }, async ({ connect, loseNextReply }) => {
    const rows = await (await connect()).tables.create('rows', { ...COUNTERS, unique: ['n'] })
    await rows.insert([
      { id: 1, n: 0 },
      { id: 2, n: 56 },
    ])
    const add = async (): Promise<unknown> =>
      rows.update([1], { n: increment(1) }, { returning: ['n'] }).then(
        ([row]) => row?.n,
        ({ code }) => code,
      )
    const burst = async () => new Set(await Promise.all(Array.from({ length: 20 }, add)))
    const after = (last: number, length = 20) =>
      new Set<unknown>(Array.from({ length }, (_, at) => last + 1 + at))
    const writes = countProposals(t)
    assert.deepEqual(await burst(), after(0))
    assert(writes() <= 3, `${writes()} writes`)
    loseNextReply()
    assert.deepEqual(await burst(), after(20))
    assert.deepEqual(await burst(), after(40, 15).add(VIOLATION.code))
  }))

test('queued upserts of one counter share a write, and a retry adds nothing', (t) =>
  runConnected({ seed: 'counted', nodes: 1, node }, async ({ connect, loseNextReply }) => {
    const db = await connect()
    const rows = await db.tables.create('rows', {
      id: 'auto',
      schema: { link: 'string', n: 'integer' },
      unique: ['link'],
    })
    const given = [{ link: 'a', n: 1 }]
    const options = { by: 'link', update: { n: increment(1) } } as const
    const add = async () => (await rows.upsert(given, { ...options, returning: ['n'] }))[0]?.n
    const writes = countProposals(t)
    for (const first of [1, 21]) {
      const expected = Array.from({ length: 20 }, (_, at) => first + at)
      assert.deepEqual(new Set(await Promise.all(expected.map(add))), new Set(expected))
      if (first === 1) assert(writes() <= 3, `${writes()} writes`)
      loseNextReply()
    }
    await db.atomic().upsertRows(rows, given, options).commit()
    await db.transaction((tx) =>
      tx
        .table(rows)
        .upsert(given, options)
        .then(() => loseNextReply()),
    )
    assert.equal(await add(), 43)
  }))

test('a retry applies once if a field was added after its first attempt', (t) =>
  runConnected({ seed: 'added', nodes: 1, node }, async ({ connect, loseNextReply }) => {
    const [db, other] = [await connect(), await connect()]
    const rows = await db.tables.create('rows', { ...COUNTERS, id: 'auto' })
    beforeProposal(t, async () => {
      await other.tables.create('rows', {
        id: 'auto',
        schema: { n: 'integer', note: 'string?', tags: 'string[]?' },
      })
      loseNextReply()
    })
    await rows.insert([{ n: 1 }])
    assert.equal(await rows.count(), 1)
  }))

test('every read-modify-write keeps a field that is added and set during its attempt', (t) =>
  runConnected({ seed: 'fields', nodes: 1, node }, async ({ cluster, connect }) => {
    const [db, other] = [await connect(), await connect()]
    const { milvus } = cluster.nodes[0]?.running ?? assert.fail()
    const partial = (name: string) => {
      const request = updateRequest(name, [1, 2], {}, true) as { fields_data: { field_name: string }[] }
      return milvus.execute('Upsert', {
        ...request,
        fields_data: request.fields_data.filter(({ field_name }) => field_name !== 'place'),
      })
    }
    const writes: Record<string, (name: string) => Promise<unknown>> = {
      partial,
      single: (name) => db.tables.get(name).update([1], { serial: 2 }),
      commit: (name) => db.atomic().updateRows(name, [1], { serial: 2 }).commit(),
      transaction: (name) => db.transaction((tx) => tx.table(name).update([1], { serial: 2 })),
    }
    for (const [name, write] of Object.entries(writes)) {
      const rows = await db.tables.create(name, { schema: { serial: 'integer' } })
      await rows.insert([{ id: 1, serial: 0 }])
      beforeProposal(t, async () => {
        const wider = await other.tables.create(name, { schema: { serial: 'integer', note: 'string?' } })
        await wider.insert([{ id: 1, serial: 1, note: 'kept' }], REPLACE)
      })
      await write(name)
      assert.deepEqual(await db.tables.get(name).get([1]), [{ id: 1, serial: 2, note: 'kept' }], name)
    }
  }))

for (const [moment, method] of [
  ['joins the queue', [CommitQueues.prototype, 'submit']],
  ['reads the row', [ShardReader.prototype, 'run']],
] as const)
  test(`an update keeps a field that is added and set just before it ${moment}`, (t) =>
    runConnected({ seed: 'before the read', nodes: 1, node }, async ({ connect }) => {
      const [db, other] = [await connect(), await connect()]
      const rows = await db.tables.create('rows', COUNTERS)
      const addField = async (): Promise<void> => {
        const wider = await other.tables.create('rows', { schema: { n: 'integer', note: 'string?' } })
        await wider.insert([{ id: 1, n: 1, note: 'set' }], REPLACE)
      }
      intercept(t, method, (proceed) => withSecondQueue(t, addField).then(proceed))
      await rows.update([1], { n: 2 })
      assert.deepEqual(await db.tables.get('rows').get([1]), [{ id: 1, n: 2, note: 'set' }])
    }))

test('a write that was planned before a constraint or a chosen key is planned again', (t) =>
  runConnected({ seed: 'fence', nodes: 1, node }, async ({ connect }) => {
    const rows = await (await connect()).tables.create('rows', { ...COUNTERS, id: 'auto' })
    const same = (await connect()).tables.get('rows')
    const [id = 0] = await rows.insert([{ n: 1 }])
    beforeProposal(t, () => same.upsert([{ id: id + 1, n: 2 }]))
    await rows.insert([{ n: 3 }])
    beforeProposal(t, () => same.createIndex('n', { unique: true }))
    await assert.rejects(rows.upsert([{ id: -1, n: 1 }]), VIOLATION)
    assert.deepEqual(
      (await rows.query({ limit: 9 })).map(({ n }) => n),
      [1, 2, 3],
    )
  }))

test('generated keys avoid chosen ones without reading rows', ({ mock }) =>
  runConnected({ seed: 'released', nodes: 1, node }, async ({ connect }) => {
    const db = await connect()
    const rows = await db.tables.create('rows', { ...COUNTERS, id: 'auto' })
    const [first = 0] = await rows.insert([{ n: 0 }])
    await rows.release()
    const scans = mock.method(StoredCounts.prototype, 'ask')
    const chosen = [...Array.from({ length: 200 }, (_, at) => first + 2 + 3 * at), 2 ** 50]
    await rows.upsert(chosen.map((id) => ({ id, n: 1 })))
    for (let round = 0; round < 5; round++) await rows.insert([{ n: 2 }, { n: 2 }])
    assert.equal(scans.mock.callCount(), 0)
    await rows.load()
    assert.deepEqual([await rows.count({ where: { n: 1 } }), await rows.count()], [201, 212])
  }))

test('an insert into several shards and an import keep a row that is upserted under one of their keys', (t) =>
  runConnected({ seed: 'overtaken', nodes: 1, node }, async ({ cluster, connect }) => {
    const { milvus, tables } = cluster.nodes[0]?.running ?? assert.fail()
    await milvus.execute(
      'CreateCollection',
      createRequest('rows', { shardCount: 3, isKeyed: false, isAutoId: true }),
    )
    const [rows, same] = [(await connect()).tables.get('rows'), (await connect()).tables.get('rows')]
    const row = (serial: number) => ({ serial, place: [0, 0] })
    await rows.load()
    const [id] = (await rows.insert([row(0)])) as [number]
    beforeProposal(t, () => same.upsert([{ id: id + 2, ...row(9) }]))
    await rows.insert([1, 2, 3, 4].map(row))
    const columns = [
      { field: makeField(0, 'id', DataType.int64), values: [id + 2] },
      { field: makeField(0, 'serial', DataType.int64), values: [7] },
      { field: makeField(0, 'place', DataType.floatVector, { dimension: 2 }), values: [new Uint8Array(8)] },
    ]
    const source: RowSource = (schema, rules) => rowsOfBulk(schema, toBulkRows(columns, 0, 1), rules)
    const write: Planner = (_, table) => planUpsert(table, source, { hasReservedKeys: true })
    const target = { database: '', name: 'rows' }
    await tables.run('Upsert', target, (call) => writeOnce(call, target, write), {})
    assert.deepEqual(
      (await rows.query({ limit: 9 })).map(({ serial }) => serial),
      [0, 1, 9, 3, 4],
    )
  }))

test('a commit that races a new constraint succeeds or violates it', (t) =>
  runConnected({ seed: 'pipelined', nodes: 1, node }, async ({ connect }) => {
    const db = await connect()
    const rows = await db.tables.create('rows', { ...COUNTERS, id: 'auto' })
    const same = (await connect()).tables.get('rows')
    const race = async (id: number): Promise<unknown> => {
      beforeProposal(t, () => same.createIndex('n', { unique: true }))
      return Promise.all([
        db
          .atomic()
          .upsertRows(rows, [{ id, n: 1 }])
          .set('last', 'commit')
          .commit(),
        db.keys.set('last', 'later'),
      ])
    }
    await race(1)
    assert.equal(await db.keys.get('last'), 'later')
    await same.dropIndex('n')
    await assert.rejects(race(2), VIOLATION)
    await same.dropIndex('n')
    beforeProposal(t, () => same.createIndex('n', { unique: true }))
    await db
      .atomic()
      .upsertRows(rows, [{ id: 3, n: 3 }])
      .commit()
    assert.equal(await rows.count(), 2)
  }))

test('a delete by filter notices a row that starts to match, and finishes even if it is slow', (t) =>
  runConnected({ seed: 'phantoms', nodes: 1, node }, async ({ connect, wait }) => {
    const db = await connect()
    const rows = await db.tables.create('rows', COUNTERS)
    const same = (await connect()).tables.get('rows')
    const positive = { where: { n: gt(0) } }
    beforeProposal(t, () => same.insert([{ id: 1, n: 1 }]))
    await db
      .atomic()
      .deleteManyRows(rows, { where: { n: 1 } })
      .upsertRows(rows, [{ id: 2, n: 1 }])
      .commit()
    beforeProposal(t, () => same.insert([{ id: 3, n: 1 }]))
    assert.deepEqual(await rows.deleteMany(positive, { returning: [] }), [{ id: 2 }, { id: 3 }])
    await rows.insert([{ id: 4, n: 1 }])
    const inserts: Promise<unknown>[] = []
    const slowly = async (): Promise<void> => {
      await wait(3_000)
      inserts.push(same.insert([{ id: -1 - inserts.length, n: 0 }], REPLACE))
      await Promise.race([inserts.at(-1), wait(200)])
      beforeProposal(t, slowly, READING)
    }
    beforeProposal(t, slowly, READING)
    // The third attempt reserves the shard, so its insert waits.
    assert.deepEqual([await rows.deleteMany({ where: { n: ne(0) } }), inserts.length], [1, 3])
    await Promise.all(inserts)
  }))

test('a loop of calls in a transaction reads only the earlier writes that each call matches', ({ mock }) =>
  runConnected({ seed: 'loop', nodes: 1, node }, async ({ connect }) => {
    const db = await connect()
    const schema = { n: 'integer', name: 'string', size: 'number?' } as const
    const rows = await db.tables.create('rows', { schema, unique: [['name', 'size']] })
    await rows.insert([-1, -2, -3, -4].map((id) => ({ id, n: 0, name: 'old' })))
    const reads = mock.method(Draft.prototype, 'isVisible')
    const ignore = { onConflict: 'ignore' } as const
    await db.transaction(async (tx) => {
      assert.equal(tx.attempt, 1)
      const own = tx.table(rows)
      for (let id = 0; id < 40; id++) {
        assert.deepEqual(await own.insert([{ id, n: 0, name: `u${id}`, size: 0.5 }], ignore), [id])
        assert.equal(await own.updateMany({ where: { name: `u${id}`, n: 0 } }, { n: 1 }), 1)
      }
      assert.deepEqual(
        await own.insert(
          [
            { id: 99, n: 0, name: 'u7', size: 0.5 },
            { id: 3, n: 0, name: '' },
          ],
          ignore,
        ),
        [],
      )
      await own.query({ filter: 'random_sample(0.5)' })
      await own.delete([-4])
      await own.update([-3, -2], { name: 'new' })
      const where = { name: 'old' }
      assert.deepEqual(await own.query({ where, limit: 1, fields: ['n'] }), [{ id: -1, n: 0 }])
      assert.deepEqual([await own.count({ where }), await own.count({ where: { n: gt(0) } })], [1, 40])
    })
    const count = reads.mock.callCount()
    assert(count < 15 * 40, `${count} staged rows were read`)
  }))

test('a slow transaction commits while other clients keep writing its row', () =>
  runConnected({ seed: 'starvation', nodes: 1, node }, async ({ connect, wait }) => {
    const [db, other] = [await connect(), await connect()]
    const rows = await db.tables.create('rows', COUNTERS)
    await rows.insert([{ id: 1, n: 0 }])
    for (const where of [{ id: 1 }, { n: gte(0) }]) {
      const writer = { isStopped: false }
      const writing = (async () => {
        while (!writer.isStopped)
          await other.tables
            .get('rows')
            .update([1], { n: increment(1) })
            .then(() => wait(30))
      })()
      const attempts = await db.transaction(async (tx) => {
        const [row] = await tx.table(rows).query({ where })
        await wait(300)
        await tx.table(rows).update([1], { n: (row?.n ?? 0) * 2 })
        return tx.attempt
      })
      writer.isStopped = true
      await writing
      assert.equal(attempts, 4)
    }
  }))

test('a slow transaction commits while atomic commits keep writing its row and another', () =>
  runConnected({ seed: 'pipelined', nodes: 1, node }, async ({ connect, wait }) => {
    const [db, other] = [await connect(), await connect()]
    const rows = await db.tables.create('rows', COUNTERS)
    const writer = { isStopped: false }
    const writing = (async () => {
      for (let n = 0; !writer.isStopped; await wait(50))
        await other
          .atomic()
          .upsertRows(rows, [{ id: ++n % 2, n }])
          .commit()
    })()
    const attempts = await db.transaction(async (tx) => {
      const found = await tx.table(rows).get([1])
      await wait(300)
      await tx.table(rows).upsert(found)
      return tx.attempt
    })
    writer.isStopped = true
    await writing
    // After the third conflict, the queue holds the row.
    assert.equal(attempts, 4)
  }))

test('a slow transaction commits while commands, commits and transactions keep writing its key', () =>
  runConnected({ seed: 'busy key', nodes: 2, node }, async ({ cluster, connect, wait }) => {
    const [db, other] = [await connect(), await connect()]
    const sessions = cluster.nodes.map(({ running }) => running?.openKeySession() ?? assert.fail())
    const writes: (() => Promise<unknown>)[] = [
      () => db.keys.increment('busy'),
      () => other.atomic().command('incr', 'busy').commit(),
      () => other.transaction((tx) => tx.keys.increment('busy')),
      ...sessions.map((session) => () => session.execute(internalCommand(['incr', 'busy']))),
    ]
    const writers = { isStopped: false, count: 0 }
    const writing = writes.map(async (write) => {
      for (; !writers.isStopped; writers.count++) await write().then(() => wait(100))
    })
    const attempts = await db.transaction(async (tx) => {
      await wait(150)
      await tx.keys.increment('busy', 1_000)
      await wait(300)
      return tx.attempt
    })
    writers.isStopped = true
    await Promise.all(writing)
    assert(attempts >= 4 && attempts <= 5, `${attempts} attempts`)
    assert.equal(Number(await db.keys.get('busy')), 1_000 + writers.count)
  }))

test('the large writes of another queue do not repeat the callback', (t) =>
  runConnected({ seed: 'large', nodes: 1, node }, async ({ connect, wait }) => {
    const [db, other] = [await connect(), await connect()]
    const rows = await db.tables.create('rows', { schema: { n: 'integer', body: 'string?' } })
    await rows.insert([{ id: 1, n: 0 }])
    const large: Promise<unknown>[] = []
    const overtake = async (): Promise<void> => {
      large.push(other.tables.get('rows').insert([{ id: 2, n: 0, body: 'x'.repeat(4_200_000) }], REPLACE))
      await Promise.race([large.at(-1), wait(200)])
      beforeProposal(t, overtake, READING)
    }
    beforeProposal(t, overtake, READING)
    const attempts = await db.transaction((tx) =>
      tx
        .table(rows)
        .update([1], { n: increment(1) })
        .then(() => tx.attempt),
    )
    await Promise.all(large)
    assert.deepEqual([attempts, large.length, (await rows.get([1]))[0]?.n], [1, 3, 1])
  }))

test('a collection with several shards takes transactions and onConflict, but no unique constraint', () =>
  runConnected({ seed: 'shards', nodes: 1, node }, async ({ cluster, connect }) => {
    const db = await connect()
    await cluster.nodes[0]?.running?.milvus.execute(
      'CreateCollection',
      createRequest('rows', { shardCount: 3, isKeyed: true, isAutoId: false }),
    )
    const rows = db.tables.get('rows')
    const of = (...ids: number[]) => ids.map((id) => ({ id, serial: id, place: [id, 0] }))
    await rows.load()
    await rows.insert(of(3))
    await assert.rejects(rows.insert(of(1, 2, 3, 4, 5), { onConflict: 'error' }), VIOLATION)
    assert.deepEqual(await rows.insert(of(1, 2, 3, 4, 5), { onConflict: 'ignore' }), [1, 2, 4, 5])
    const seen = await db.transaction(async (tx) => {
      await tx.table(rows).insert(of(6, 7))
      await tx.table(rows).updateMany({ where: { id: gt(3) } }, { serial: increment(-10) })
      return tx.table(rows).deleteMany({ where: { serial: lt(2) } }, { returning: [] })
    })
    assert.deepEqual([seen.map(({ id }) => id), await rows.count()], [[1, 4, 5, 6, 7], 2])
    await assert.rejects(rows.createIndex('serial', { unique: true }), /requires one shard/)
  }))

test('an upsert by a unique field is planned again after its match appears, changes or disappears', (t) =>
  runConnected({ seed: 'upserts', nodes: 1, node }, async ({ connect }) => {
    const options = { schema: { n: 'integer', note: 'string?' }, unique: ['n'] } as const
    const rows = await (await connect()).tables.create('rows', options)
    const same = (await connect()).tables.get('rows', options)
    for (const [interfere, id, expected] of [
      [() => same.insert([{ id: 1, n: 1 }]), 2, { id: 1, note: null }],
      [() => same.update([1], { note: 'kept' }), 2, { id: 1, note: 'kept' }],
      [() => same.update([1], { n: 5 }), 2, { id: 2, note: null }],
      [() => same.delete([2]), 3, { id: 3, note: null }],
    ] as const) {
      beforeProposal(t, interfere)
      assert.deepEqual(await rows.upsert([{ id, n: 1 }], { by: 'n', returning: ['note'] }), [expected])
    }
    beforeProposal(t, () => same.insert([{ id: 4, n: 4 }]))
    await assert.rejects(rows.upsert([{ id: 4, n: 6 }], { by: 'n' }), VIOLATION)
  }))
