/** A queue computes each command from a state that may be out of date. These scenarios make each check of a command decide its outcome. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Transaction } from '../../../src/api/api.ts'
import { increment } from '../../../src/api/increment.ts'
import { REQUEST_ID_HEADER } from '../../../src/server/gateway/milvus/headers.ts'
import { CommitQueues } from '../../../src/server/tables/queue/commit-queues.ts'
import { ShardRouter } from '../../../src/server/tables/shards/shard-router.ts'
import { deleteWhereRequest, integersRequest, readKeysReply } from '../../workloads/rows/row-messages.ts'
import { type ConnectScenario, runConnected } from '../library/connect-scenario.ts'
import { intercept } from '../library/intercept.ts'
import { beforeProposal } from '../library/proposals.ts'
import {
  CONTROL,
  COUNTERS,
  callMilvus,
  DATA,
  deposeUnnoticed,
  inOneRound,
  moveLeader,
  nodeAt,
  raftOf,
  STABLE,
  watchCommits,
} from './queue-scenario.ts'

const CLUSTER = { seed: 'checks', nodes: 3, node: STABLE }
const SINGLE = { seed: 'checks', nodes: 1 }

/** Creates the tables `a` and `b` with the row 1, and returns a handle on the leader n1 and one on n2. */
async function prepare(scenario: ConnectScenario) {
  const isCluster = scenario.cluster.nodes.length > 1
  if (isCluster) await moveLeader(scenario, DATA, 'n1')
  const [db, other] = [await scenario.connect('n1'), await scenario.connect(isCluster ? 'n2' : 'n1')]
  const create = async (name: string) => {
    const table = await db.tables.create(name, COUNTERS)
    await table.insert([{ id: 1, n: 0 }])
    await other.tables.get(name).get([1])
    return table
  }
  return { db, other, a: await create('a'), b: await create('b') }
}

test('a chained command is refused if the new leader has taken the sequence of the command before it', (t) =>
  runConnected(CLUSTER, async (scenario) => {
    const { a, other } = await prepare(scenario)
    const counts = watchCommits(t)
    const inform = await deposeUnnoticed(t, scenario)
    await other.tables.get('a').update([1], { n: increment(100) })
    // The new leader overwrites the entries of both commands, so n1 sends them again together.
    for (const n of [1, 2]) await other.tables.get('b').update([1], { n })
    const updates: Promise<unknown>[] = []
    for (const amount of [1, 10]) {
      updates.push(a.update([1], { n: increment(amount) }))
      await scenario.wait(50)
    }
    inform()
    await Promise.all(updates)
    assert.deepEqual(await a.get([1]), [{ id: 1, n: 111 }])
    assert.deepEqual([counts.chained > 0, counts.refused > 0], [true, true])
  }))

test('a chained command is refused if the command before it has failed, and another has taken its sequence', (t) =>
  runConnected(CLUSTER, async (scenario) => {
    const { db, a, other } = await prepare(scenario)
    await db.keys.set('text', 'no number')
    const inform = await deposeUnnoticed(t, scenario)
    const failing = assert.rejects(db.atomic().updateRows(a, [1], { n: 1 }).command('incr', 'text').commit())
    await scenario.wait(50)
    const update = a.update([1], { n: increment(10) })
    await scenario.wait(50)
    await other.tables.get('a').insert([{ id: 2, n: 0 }])
    inform()
    await Promise.all([failing, update])
    assert.deepEqual(await a.get([1]), [{ id: 1, n: 10 }])
  }))

test('the second command of a round is refused if the new leader has taken the sequence of the first', (t) =>
  runConnected(CLUSTER, async (scenario) => {
    const { db, a, other } = await prepare(scenario)
    const handles = [db, await scenario.connect('n1')]
    for (const handle of handles) await handle.atomic().set('key', 0).commit()
    const inform = await deposeUnnoticed(t, scenario)
    await other.tables.get('a').update([1], { n: increment(100) })
    void scenario.wait(100).then(inform)
    const commits = handles.map(
      (handle) => () =>
        handle
          .atomic()
          .updateRows('a', [1], { n: increment(1) })
          .set('key', 1)
          .commit(),
    )
    await inOneRound(t, ...commits)
    assert.deepEqual(await a.get([1]), [{ id: 1, n: 102 }])
  }))

test('a write is refused if another queue has deleted the row that it has read', (t) =>
  runConnected(SINGLE, async (scenario) => {
    const { a, other } = await prepare(scenario)
    beforeProposal(t, () => other.tables.get('a').delete([1]))
    assert.deepEqual([await a.update([1], { n: increment(1) }), await a.count()], [0, 0])
  }))

test('a command is refused if a table that it has only read has changed', (t) =>
  runConnected(CLUSTER, async (scenario) => {
    const { db, other, a, b } = await prepare(scenario)
    await db.transaction(async (tx) => {
      const [source] = await tx.table(a).get([1])
      await tx.table(b).update([1], { n: (source?.n ?? 0) + 1 })
      if (tx.attempt === 1)
        intercept(t, [CommitQueues.prototype, 'submit'], async (submit) => {
          const inform = await deposeUnnoticed(t, scenario)
          await other.tables.get('a').update([1], { n: 5 })
          void scenario.wait(50).then(inform)
          return submit()
        })
    })
    assert.deepEqual(await b.get([1]), [{ id: 1, n: 6 }])
  }))

test('a deposed leader does not report that an untagged delete has found no row', (t) =>
  runConnected(CLUSTER, async (scenario) => {
    const { other, a } = await prepare(scenario)
    const inform = await deposeUnnoticed(t, scenario)
    await other.tables.get('a').update([1], { n: 5 })
    void scenario.wait(50).then(inform)
    await callMilvus(nodeAt(scenario, 'n1'), 'Delete', deleteWhereRequest('a', 'n == 5'))
    assert.equal(await a.count(), 0)
  }))

test('a gateway whose catalog is behind writes the table that has the name now', (t) =>
  runConnected(CLUSTER, async (scenario) => {
    await moveLeader(scenario, CONTROL, 'n1')
    const { db, a } = await prepare(scenario)
    const gateway = nodeAt(scenario, 'n2')
    const deaf = t.mock.method(raftOf(gateway, CONTROL), 'step', () => {})
    await db.tables.rename('a', 'former')
    await db.tables.rename('b', 'a')
    void scenario.wait(100).then(() => deaf.mock.restore())
    await callMilvus(gateway, 'Insert', integersRequest('a', { id: 2, n: 0 }))
    assert.deepEqual([await db.tables.get('former').count(), await a.count()], [1, 2])
  }))

test('a write of several record batches is one command', (t) =>
  runConnected(SINGLE, async ({ connect }) => {
    const rows = await (await connect()).tables.create('rows', { schema: { text: 'string' } })
    const asks = t.mock.method(ShardRouter.prototype, 'ask').mock
    await rows.upsert(Array.from({ length: 100 }, (_, id) => ({ id, text: 'x'.repeat(50_000) })))
    // The step's name, its row count and its guards precede the batches.
    assert.deepEqual(
      asks.calls.map(({ arguments: [, args] }) => args.length - 3 > 1),
      [true],
    )
    assert.equal(await rows.count(), 100)
  }))

test('a retry that shares a command with other frames, or with its original, applies once', (t) =>
  runConnected(SINGLE, async (scenario) => {
    const rows = await (await scenario.connect()).tables.create('rows', { ...COUNTERS, id: 'auto' })
    const insert = (n: number) => async () => {
      const headers = { [REQUEST_ID_HEADER]: `request ${n}` }
      return readKeysReply(
        (await callMilvus(
          nodeAt(scenario, 'n1'),
          'Insert',
          integersRequest('rows', { n }),
          headers,
        )) as never,
      )
    }
    const [first, second] = await inOneRound(t, insert(1), insert(2))
    assert.deepEqual((await inOneRound(t, insert(3), insert(1)))[1], first)
    assert.deepEqual(await insert(2)(), second)
    const [original, retry] = await inOneRound(t, insert(4), insert(4))
    assert.deepEqual(retry, original)
    assert.deepEqual(
      (await rows.query({ limit: 9 })).map(({ n }) => n).sort((left, right) => left - right),
      [1, 2, 3, 4],
    )
  }))

test('the retry of a frame does not write a table in which its first attempt found no row', (t) =>
  runConnected(SINGLE, async (scenario) => {
    const { other, a, b } = await prepare(scenario)
    intercept(t, [CommitQueues.prototype, 'submit'], async (submit) => {
      const reply = await submit()
      await other.tables.get('b').insert([{ id: 2, n: 0 }])
      scenario.loseNextReply()
      return reply
    })
    const add = { n: increment(1) }
    assert.deepEqual(await Promise.all([a.update([1], add), b.update([2], add)]), [1, 0])
    assert.deepEqual([await a.get([1]), await b.get([2])], [[{ id: 1, n: 1 }], [{ id: 2, n: 0 }]])
  }))

test('the retry of a frame that has found no row writes none', (t) =>
  runConnected(SINGLE, async (scenario) => {
    const { other, a } = await prepare(scenario)
    intercept(t, [CommitQueues.prototype, 'submit'], async (submit) => {
      const reply = await submit()
      await other.tables.get('a').insert([{ id: 2, n: 0 }])
      scenario.loseNextReply()
      return reply
    })
    assert.deepEqual(await Promise.all([2, 3].map((id) => a.update([id], { n: 1 }))), [0, 0])
    assert.deepEqual(await a.get([2]), [{ id: 2, n: 0 }])
  }))

test('the retry of a commit with keys reports its first outcome', (t) =>
  runConnected(SINGLE, async (scenario) => {
    const { db, a } = await prepare(scenario)
    intercept(t, [CommitQueues.prototype, 'submit'], (submit) => submit().finally(scenario.loseNextReply))
    // The retry finds no row, because the first attempt has changed it.
    const result = await db
      .atomic()
      .updateManyRows(a, { where: { n: 0 } }, { n: 1 })
      .command('incr', 'key')
      .commit()
    assert.deepEqual([result.ok && result.updated, await db.keys.get('key')], [[1], '1'])
  }))

test('a violation that follows from a stale key is not reported', () =>
  runConnected(SINGLE, async ({ connect }) => {
    const [db, other] = [await connect(), await connect()]
    const rows = await db.tables.create('rows', { ...COUNTERS, unique: ['n'] })
    await db.keys.set('next', 1)
    await db.transaction(async (tx) => {
      const n = Number(await tx.keys.get('next'))
      if (tx.attempt === 1)
        await db.outside(() =>
          other
            .atomic()
            .insertRows('rows', [{ id: 1, n }])
            .set('next', n + 1)
            .commit(),
        )
      await tx.table(rows).upsert([{ id: 2, n }])
    })
    assert.deepEqual(await rows.get([2]), [{ id: 2, n: 2 }])
  }))

test('a generated key does not overwrite a key that an earlier frame of its round has chosen', (t) =>
  runConnected(SINGLE, async ({ connect }) => {
    const rows = await (await connect()).tables.create('rows', { ...COUNTERS, id: 'auto' })
    const same = (await connect()).tables.get('rows')
    const [id = 0] = await rows.insert([{ n: 1 }])
    await inOneRound(
      t,
      () => same.upsert([{ id: id + 1, n: 2 }]),
      () => rows.insert([{ n: 3 }]),
    )
    assert.deepEqual(
      (await rows.query({ limit: 9 })).map(({ n }) => n),
      [1, 2, 3],
    )
  }))

// The views plan an insert that checks for conflicts, and the gateway plans one that reads no rows.
for (const [stage, point] of [
  ['a frame', [CommitQueues.prototype, 'submit']],
  ['a command', [ShardRouter.prototype, 'ask', /keyField/]],
] as const)
  for (const onConflict of ['error', 'replace'] as const)
    test(`${stage} that was planned before a reference existed is planned again (${onConflict})`, (t) =>
      runConnected(SINGLE, async (scenario) => {
        const { other, b } = await prepare(scenario)
        await b.delete([1])
        intercept(t, point, (proceed) =>
          other.tables.addReference('b', { from: 'n', table: 'a' }).then(proceed),
        )
        await assert.rejects(b.insert([{ id: 2, n: 7 }], { onConflict }), { code: 'foreignKeyViolation' })
      }))

for (const planner of ['views', 'gateway'])
  test(`a frame that was planned before a field existed keeps the values of that field (${planner})`, (t) =>
    runConnected(SINGLE, async (scenario) => {
      const { db, other, a } = await prepare(scenario)
      // Only the gateway can generate keys, so it plans a commit that inserts here.
      const log = await db.tables.create('log', { ...COUNTERS, id: 'auto' })
      intercept(t, [CommitQueues.prototype, 'submit'], async (submit) => {
        const wider = await other.tables.create('a', { schema: { n: 'integer', note: 'string?' } })
        await wider.update([1], { note: 'set' })
        return submit()
      })
      const rows = [{ id: 1, n: 2 }]
      await (planner === 'views'
        ? a.upsert(rows)
        : db
            .atomic()
            .insertRows(log, [{ n: 0 }])
            .upsertRows(a, rows)
            .commit())
      assert.deepEqual(await db.tables.get('a').get([1]), [{ id: 1, n: 2, note: 'set' }])
    }))

test('a member that is stale, violates a constraint or has thrown leaves no row and runs no command', (t) =>
  runConnected(SINGLE, async ({ connect }) => {
    const db = await connect()
    const rows = await db.tables.create('rows', { ...COUNTERS, unique: ['n'] })
    await rows.insert([{ id: 1, n: 0 }])
    const counts = watchCommits(t)
    const together = Promise.withResolvers<void>()
    let ready = 0
    const run = (id: number, n: number, more: (tx: Transaction) => unknown = () => {}): Promise<unknown> =>
      db
        .transaction(async (tx) => {
          if (tx.attempt > 1) throw new Error('stale')
          await tx.table(rows).get([id === 4 ? 2 : 1])
          await tx.table(rows).upsert([{ id, n }])
          tx.command('rpush', 'done', id)
          if (++ready === 5) together.resolve()
          await together.promise
          more(tx)
        })
        .then(
          () => 'committed',
          (error: Error & { code?: string }) => error.code ?? error.message,
        )
    const first = run(2, 2)
    const ends = await Promise.all([
      first,
      run(3, 2),
      run(4, 4),
      run(5, 5, () => assert.fail('thrown')),
      run(6, 6),
    ])
    assert.deepEqual(ends, ['committed', 'uniqueViolation', 'stale', 'ERR_ASSERTION', 'committed'])
    assert(counts.shared > 0)
    assert.deepEqual(
      (await rows.query({ limit: 9 })).map(({ id }) => id),
      [1, 2, 6],
    )
    assert.deepEqual(await db.keys.command('lrange', 'done', 0, -1), ['2', '6'])
  }))
