/** A frame that is abandoned, cannot run yet or holds rows must delay only the writes that depend on it. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { increment } from '../../../src/api/increment.ts'
import { Cancellation } from '../../../src/base/cancellation.ts'
import { RemoteTransport } from '../../../src/library/remote/remote-transport.ts'
import { deleteWhereRequest } from '../../workloads/rows/row-messages.ts'
import { type ConnectScenario, runConnected } from '../library/connect-scenario.ts'
import { intercept } from '../library/intercept.ts'
import { COUNTERS, callMilvus, DATA, moveLeader, nodeAt, STABLE, watchCommits } from './queue-scenario.ts'

const CLUSTER = { seed: 'bystanders', nodes: 3, node: STABLE }
const SINGLE = { seed: 'bystanders', nodes: 1, node: STABLE }
const ADD = { n: increment(1) }

/** Creates a table with this many rows, whose group n1 leads. */
async function prepare(scenario: ConnectScenario, length: number) {
  await moveLeader(scenario, DATA, 'n1')
  const rows = await (await scenario.connect('n1')).tables.create('rows', COUNTERS)
  await rows.insert(Array.from({ length }, (_, id) => ({ id, n: 0 })))
  return rows
}

/** Deletes all rows through n2, and requires the call to be cancelled. */
function abandonDelete(scenario: ConnectScenario, signal: Cancellation): Promise<void> {
  const call = callMilvus(
    nodeAt(scenario, 'n2'),
    'Delete',
    deleteWhereRequest('rows', 'n >= 0'),
    {},
    { signal },
  )
  return assert.rejects(call, /abort|cancel/i)
}

test('the leader drops a forwarded frame that is waiting when its caller gives up', (t) =>
  runConnected(CLUSTER, async (scenario) => {
    const rows = await prepare(scenario, 2)
    const counts = watchCommits(t)
    intercept(t, [nodeAt(scenario, 'n1').views, 'ask', /"round"/], (ask) => scenario.wait(500).then(ask))
    const slow = rows.update([0], ADD)
    await scenario.wait(50)
    const caller = new Cancellation()
    void scenario.wait(100).then(() => caller.abort())
    await Promise.all([slow, abandonDelete(scenario, caller)])
    assert.deepEqual([counts.forwarded, await rows.count()], [1, 2])
  }))

test('the leader stops the round of a forwarded frame when its caller gives up', (t) =>
  runConnected(CLUSTER, async (scenario) => {
    // The delete of so many rows is too large for a shared round.
    const rows = await prepare(scenario, 40_000)
    const caller = new Cancellation()
    intercept(t, [nodeAt(scenario, 'n1').views, 'ask', /"isShared":false/], (ask) => {
      caller.abort()
      return scenario.wait(100).then(ask)
    })
    await abandonDelete(scenario, caller)
    assert.deepEqual([await rows.update([0], ADD), await rows.count()], [1, 40_000])
  }))

test('a delete by key leaves its frame if its table is not in memory, and the other members succeed', (t) =>
  runConnected(SINGLE, async ({ connect }) => {
    const { tables } = await connect()
    const [cold, warm] = [await tables.create('cold', COUNTERS), await tables.create('warm', COUNTERS)]
    for (const table of [cold, warm]) await table.insert([1, 2].map((id) => ({ id, n: 0 })))
    const counts = watchCommits(t)
    const both = (id: number) => Promise.all([cold.delete([id]), warm.update([id], ADD)])
    assert.deepEqual([await both(1), counts.frames, counts.shared], [[1, 1], 1, 1])
    await cold.release()
    const calls = t.mock.method(RemoteTransport.prototype, 'call').mock
    // Without a view, the node cannot count the deleted rows. The frame of both members reaches no queue.
    assert.deepEqual([await both(2), counts.frames, counts.shared], [[null, 1], 3, 1])
    const { answers } = (await (calls.calls[0] ?? assert.fail()).result) as { readonly answers: unknown }
    assert.deepEqual(answers, [['again'], ['again']], 'the node returns the frame without an error')
    await cold.load()
    assert.deepEqual([await cold.count(), await warm.count({ where: { n: 1 } })], [0, 2])
  }))

test('the hold on a unique value delays that value in any letter case, and no other', () =>
  runConnected(SINGLE, async ({ connect, wait }) => {
    const db = await connect()
    await db.tables.create('rows', {
      schema: { name: 'string' },
      unique: [{ fields: ['name'], ignoreCase: true }],
    })
    const outside = (await connect()).tables.get('rows')
    const writes: Promise<unknown>[] = []
    const isDelayed = (id: number, name: string): Promise<boolean> => {
      const written = db.outside(() => outside.insert([{ id, name }], { onConflict: 'ignore' }))
      writes.push(written)
      return Promise.race([written.then(() => false), wait(100).then(() => true)])
    }
    const outcome = await db.transaction(async (tx) => {
      await tx.table('rows').get([0])
      await tx.table('rows').insert([{ id: 1, name: 'Käse' }], { onConflict: 'ignore' })
      // Three conflicts make the queue hold the reads.
      if (tx.attempt < 4)
        return void (await db.outside(() => outside.upsert([{ id: 0, name: `attempt ${tx.attempt}` }])))
      return [tx.attempt, await isDelayed(2, 'Brot'), await isDelayed(3, 'KÄSE')]
    })
    assert.deepEqual(outcome, [4, false, true])
    await Promise.all(writes)
    assert.deepEqual(await outside.get([1, 3]), [{ id: 1, name: 'Käse' }])
  }))
