/** A write applies once if its leader dies before it answers the gateway, or if its reply is lost while its tables move. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { increment } from '../../../src/api/increment.ts'
import { decodeRows, type WriteRequest } from '../../../src/milvus/rows-decoder.ts'
import { CommitQueue } from '../../../src/server/tables/queue/commit-queue.ts'
import { CommitQueues } from '../../../src/server/tables/queue/commit-queues.ts'
import type { Planner } from '../../../src/server/tables/statements/row-plan.ts'
import { planInsert } from '../../../src/server/tables/statements/write-rows.ts'
import { slotOf } from '../../../src/state/keys/slot.ts'
import type { SimNode } from '../../cluster/sim-node.ts'
import { waitingJobs } from '../../library/application.ts'
import { commandsOnly } from '../../workloads/document-messages.ts'
import { integersRequest } from '../../workloads/rows/row-messages.ts'
import { type ConnectScenario, runConnected } from '../library/connect-scenario.ts'
import { intercept } from '../library/intercept.ts'
import {
  CONTROL,
  COUNTERS,
  callMilvus,
  DATA,
  moveLeader,
  nodeAt,
  place,
  watchCommits,
} from './queue-scenario.ts'

const INSERT = integersRequest('rows', { n: 1 })
const SDK_HEADERS = { identifier: '7', 'client-request-unixmsec': '1', 'user-agent': 'grpc-node-js/1' }
const SDK_STREAM = { connection: 'first', isHalfClosed: async () => true }

/** Commits as an embedded handle does, which sends no request ID. */
function commitWithoutId(
  { running }: SimNode,
  ...commands: readonly (readonly string[])[]
): Promise<unknown> {
  const planner: Planner = (_, table) =>
    planInsert(table, (schema, rules) => decodeRows(schema, INSERT as WriteRequest, rules))
  const rows = [{ database: '', name: 'rows', method: 'Insert', planner }]
  const member = {
    ...commandsOnly(...commands),
    kind: commands.length > 0 ? 'commit' : 'write',
    rows,
  } as const
  return (running ?? assert.fail()).tables.commit({ members: [member], tag: null })
}

/** Each inserts one row with a generated key. */
const FORWARDED: Readonly<Record<string, (db: Database, gateway: SimNode) => Promise<unknown>>> = {
  'a single write': (db) => db.tables.get('rows').insert([{ n: 1 }]),
  'an atomic commit': (db) =>
    db
      .atomic()
      .insertRows('rows', [{ n: 1 }])
      .command('incr', 'key')
      .commit(),
  'an untagged Milvus write': (_, gateway) => callMilvus(gateway, 'Insert', INSERT),
  'a Milvus write with an inferred tag': async (_, gateway) => {
    await callMilvus(gateway, 'Insert', INSERT, SDK_HEADERS, { stream: SDK_STREAM })
    // The SDK's own retry must still find the inferred tag.
    const stream = { connection: 'second', isHalfClosed: async () => false }
    await callMilvus(gateway, 'Insert', INSERT, SDK_HEADERS, { stream })
  },
  'a frame of rows without a request ID': (_, gateway) => commitWithoutId(gateway),
  'a frame with keys and without a request ID': (_, gateway) => commitWithoutId(gateway, ['incr', 'key']),
}

for (const [title, write] of Object.entries(FORWARDED))
  test(`the leader dies before it answers, and ${title} applies once`, (t) =>
    runConnected({ seed: title, nodes: 3 }, async (scenario) => {
      await moveLeader(scenario, CONTROL, 'n3')
      await moveLeader(scenario, DATA, 'n1')
      const db = await scenario.connect('n2')
      const rows = await db.tables.create('rows', { ...COUNTERS, id: 'auto' })
      await rows.insert([{ n: 0 }])
      const direct = (await scenario.connect('n1')).tables.get('rows')
      const counts = watchCommits(t)
      intercept(t, [CommitQueue.prototype, 'add'], async (add) => {
        await add()
        // A repeated frame has the same generated key, so it would show only by undoing this update.
        assert.equal(await direct.updateMany({ where: { n: 1 } }, { n: 2 }), 1)
        nodeAt(scenario, 'n1').crash('nothing', false)
        return new Promise(() => {})
      })
      await write(db, nodeAt(scenario, 'n2'))
      assert.deepEqual([counts.forwarded > 0, nodeAt(scenario, 'n1').isUp], [true, false])
      assert.deepEqual(
        (await rows.query({ limit: 9 })).map(({ n }) => n).sort((left, right) => left - right),
        [0, 2],
      )
    }))

function moveTables(scenario: ConnectScenario, ...tags: readonly string[]): Promise<void> {
  return tags.reduce(
    (before, tag) =>
      before.then(() => place(scenario, 'MOVE', String(slotOf(tag)), String(slotOf(tag)), '2', 'FORCE')),
    Promise.resolve(),
  )
}

const ADD = { n: increment(1) }
/** Each adds 1 to the row 1 under both names. */
const FRAMES: Readonly<Record<string, (db: Database, name: string) => Promise<unknown>>> = {
  'single writes': async (db, name) => assert.equal(await db.tables.get(name).update([1], ADD), 1),
  transactions: (db, name) => db.transaction((tx) => tx.table(name).update([1], ADD)),
  'atomic commits': async (db, name) => assert((await db.atomic().updateRows(name, [1], ADD).commit()).ok),
}
const CHANGES: Readonly<Record<string, (scenario: ConnectScenario, db: Database) => Promise<unknown>>> = {
  'its first table moves to another group': (scenario) => moveTables(scenario, 'a'),
  'its second table moves to another group': (scenario) => moveTables(scenario, 'b'),
  'both tables move to another group': (scenario) => moveTables(scenario, 'a', 'b'),
  'its first alias is switched': (_, { tables }) => tables.setAlias('first', 'c'),
  'its second alias is switched': (_, { tables }) => tables.setAlias('second', 'c'),
}

async function loseReplyDuring(
  t: TestContext,
  scenario: ConnectScenario,
  change: (typeof CHANGES)[string],
  write: (db: Database) => Promise<unknown>,
): Promise<readonly unknown[]> {
  const [db, other] = [await scenario.connect(), await scenario.connect()]
  const names = ['a', 'b', 'c']
  for (const hashTag of names)
    await (await db.tables.create(hashTag, { ...COUNTERS, hashTag })).insert([{ id: 1, n: 0 }])
  await db.tables.setAlias('first', 'a')
  await db.tables.setAlias('second', 'b')
  // The handle learns the tables, so that its transactions need no preview.
  for (const name of ['first', 'second']) await db.transaction((tx) => tx.table(name).update([1], { n: 0 }))
  await place(scenario, 'ADDGROUP')
  intercept(t, [CommitQueues.prototype, 'submit'], async (submit) => {
    const reply = await submit()
    await change(scenario, other)
    scenario.loseNextReply()
    return reply
  })
  await write(db)
  return Promise.all(names.map(async (name) => (await other.tables.get(name, COUNTERS).get([1]))[0]?.n))
}

for (const [members, write] of Object.entries(FRAMES))
  for (const [title, change] of Object.entries(CHANGES))
    test(`a frame of ${members} applies once if its reply is lost and ${title}`, (t) =>
      runConnected({ seed: title, nodes: 1 }, async (scenario) => {
        const counts = watchCommits(t)
        const both = (db: Database) => Promise.all([write(db, 'first'), write(db, 'second')])
        assert.deepEqual(await loseReplyDuring(t, scenario, change, both), [1, 1, 0])
        assert(counts.shared > 0)
      }))

for (const title of ['its first table moves to another group', 'its first alias is switched'])
  test(`a write alone applies once if its reply is lost and ${title}`, (t) =>
    runConnected({ seed: title, nodes: 1 }, async (scenario) => {
      const write = (db: Database) => db.tables.get('first').update([1], ADD)
      assert.deepEqual(await loseReplyDuring(t, scenario, CHANGES[title] ?? assert.fail(), write), [1, 0, 0])
    }))

for (const target of ['unsharded', 'sharded'] as const)
  test(`a commit returns the ID of its job if its reply is lost and its alias moves to the ${target} table`, (t) =>
    runConnected({ seed: target, nodes: 1 }, async (scenario) => {
      const [db, { tables }] = [await scenario.connect(), await scenario.connect()]
      const plain = { schema: { tenant: 'string' } } as const
      await tables.create('first', plain)
      await tables.create('unsharded', plain)
      await tables.create('sharded', { ...plain, shardBy: 'tenant' })
      await tables.setAlias('rows', 'first')
      intercept(t, [CommitQueues.prototype, 'submit'], async (submit) => {
        const reply = await submit()
        await tables.setAlias('rows', target)
        scenario.loseNextReply()
        return reply
      })
      const result = await db
        .atomic()
        .upsertRows('rows', [{ tenant: 'a', id: 1 }])
        .enqueue('jobs', 1)
        .commit()
      const ids = (await waitingJobs(db, 'jobs')).map(({ id }) => id)
      assert.deepEqual(
        [result.ok && result.replies, ids.length, await tables.get(target).count()],
        [ids, 1, 0],
      )
    }))
