/**
 * The node's side of direct reads (docs/internals/design/tables/direct-reads.md), through faults that a test on real threads
 * cannot cause. The simulator's views share the node's thread and never lag, so these reads need a permit, but no serial number.
 */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { Collection, Database } from '../../../src/api/api.ts'
import { StateStore } from '../../../src/replica/state/state-store.ts'
import { SharedClock } from '../../../src/runtime/shared-clock.ts'
import { ShardSchedule } from '../../../src/server/tables/compaction/shard-schedule.ts'
import { originOf } from '../../../src/server/tables/service/call-dispatcher.ts'
import type { DirectPermit } from '../../../src/server/tables/service/direct-permits.ts'
import { isInState, isServed } from '../../../src/server/tables/shards/shard-scope.ts'
import { type DirectAccess, DirectReads } from '../../../src/server/views/direct-reads.ts'
import { ViewHost } from '../../../src/server/views/view-host.ts'
import { finish } from '../../../src/state/tables/common/task.ts'
import { decodeByteString } from '../../../src/state/tables/values/value-codec.ts'
import { RedisClient } from '../../cluster/redis-client.ts'
import { REDIS_PORT, type SimNode } from '../../cluster/sim-node.ts'
import { createSimClock } from '../../world/clock.ts'
import { type ConnectScenario, runConnected } from './connect-scenario.ts'

const HOUR_MS = 3_600_000
/** The slot of the hash tag `a`. */
const SLOT = '15495'

type Rig = ConnectScenario & {
  readonly db: Database
  readonly rows: Collection
  readonly node: SimNode
  /** Counts the rows of `name` directly, under the latest permit or a new one. Null if the read would go to the node. */
  readonly count: (name?: string) => number | null
  /** The shard of the latest permit, unless that has been revoked. */
  readonly permitted: () => string | null
}

function scenario(title: string, script: (rig: Rig, t: TestContext) => Promise<void>): void {
  const clock = { skewMsMax: 0, driftPerMillionMax: 0 }
  test(title, (t) =>
    runConnected({ seed: title, nodes: 1, clock, node: { isStandalone: true } }, async (connected) => {
      const node = connected.cluster.nodes[0] as SimNode
      const opens = t.mock.method(ViewHost.prototype, 'open').mock
      const { clock: own, running } = node
      assert(own !== null && running !== null)
      const shared = new SharedClock(undefined, () => own.monotonicMs())
      let epoch = 0
      // Unlike the views' thread, these views revoke nothing themselves, so only the node's watchers end an epoch.
      const direct: DirectAccess = {
        grant: () => ({ channel: shared.buffer, channelId: 1, epoch }),
        revoke: () => void (epoch += 1),
        setTime: (logicalMs, offsetMs) => shared.publish(logicalMs, offsetMs),
      }
      Object.assign(node.views, { direct })
      const db = await connected.connect()
      await db.tables.create('rows', { schema: { n: 'integer' }, hashTag: 'a' })
      const reads = new DirectReads(opens.calls[0]?.this as ViewHost, {
        wallMs: () => own.wallMs(),
        monotonicMs: () => own.monotonicMs(),
        offsetAt: (wallMs) => shared.offsetAt(wallMs),
      })
      const caller = { principal: running.access.system, origin: originOf() }
      let permit: DirectPermit | null = null
      const count: Rig['count'] = (name = 'rows') => {
        if (permit?.epoch !== epoch) permit = running.directPermits.grant(caller, 'default', name)
        const result = permit && finish(reads.read(permit.firstShard, ['count', name, {}], () => true))
        return result && (decodeByteString(result.bytes) as number)
      }
      const permitted = (): string | null => (permit?.epoch === epoch ? permit.firstShard : null)
      await connected.wait(500)
      await script({ ...connected, db, rows: db.tables.get('rows'), node, count, permitted }, t)
    }),
  )
}

/** Inserts rows while `work` runs, and checks all the time that a direct read, if it is answered, has each acknowledged row. */
async function checkDuring({ rows, count, wait }: Rig, work: () => Promise<void>): Promise<void> {
  const state = { acknowledged: 0, isDone: false }
  const check = (): void => {
    const counted = count()
    assert(counted === null || counted >= state.acknowledged, `${counted} of ${state.acknowledged} rows`)
  }
  const write = async (): Promise<void> => {
    while (!state.isDone) {
      // A write that fails during a fault is repeated.
      const [{ status }] = await Promise.allSettled([rows.upsert([{ id: state.acknowledged, n: 0 }])])
      if (status === 'fulfilled') state.acknowledged += 1
      check()
    }
  }
  const read = async (): Promise<void> => {
    for (; !state.isDone; await wait(1)) check()
  }
  assert.equal(count(), 0)
  await Promise.all([write(), read(), work().finally(() => (state.isDone = true))])
  await wait(500)
  assert.equal(count(), state.acknowledged)
}

scenario('a permit ends before a change of a name is acknowledged', async ({ db, rows, count }) => {
  await rows.insert([{ id: 1, n: 0 }])
  await db.tables.create('empty', { schema: { n: 'integer' } })
  for (const [table, expected] of [
    ['rows', 1],
    ['empty', 0],
    ['rows', 1],
  ] as const) {
    await db.tables.setAlias('alias', table)
    assert.equal(count('alias'), expected)
  }
  await db.tables.dropAlias('alias')
  assert.equal(count('alias'), null)
})

scenario('a permit ends when its slot leaves the group', async (rig, { mock }) => {
  const { cluster, wait, permitted } = rig
  // oxlint-disable-next-line typescript/unbound-method -- it is applied to the store
  const { write } = StateStore.prototype
  // The move's next write to the control group would revoke the permit too, so look at it when the source stops serving.
  const permitsAfterLeaving: (string | null)[] = []
  mock.method(StateStore.prototype, 'write', function (this: StateStore, ...args: Parameters<typeof write>) {
    const [shard, { scope }] = [permitted(), this]
    write.apply(this, args)
    // Only the scope of a data group is a list of slot ranges.
    if (!this.scope.startsWith('[')) return
    if (shard !== null && isInState(scope, shard, 'sending') && !isServed(this.scope, shard))
      permitsAfterLeaving.push(permitted())
  })
  const client = new RedisClient(cluster.network.attach('operator', createSimClock(cluster.scheduler)))
  await client.connect('n1', REDIS_PORT)
  const place = async (...words: string[]): Promise<void> => {
    const reply = await client.call('HOLDFAST.PLACEMENT', ...words)
    assert(reply.kind === 'bulk', JSON.stringify(reply))
    const { moves, changes } = JSON.parse(reply.text) as Record<'moves' | 'changes', unknown[]>
    if (moves.length + changes.length > 0) await wait(20).then(() => place('SHOW'))
  }
  await place('ADDGROUP')
  await checkDuring(rig, async () => {
    for (const group of ['2', '1']) await place('MOVE', SLOT, SLOT, group)
  })
  assert.deepEqual(permitsAfterLeaving, [null, null])
})

scenario('a permit ends when its replica fails', async (rig) => {
  const { node, wait, count } = rig
  await checkDuring(rig, async () => {
    node.failEngine('EIO')
    for (let waitedMs = 0; count() !== null; waitedMs += 10) {
      assert(waitedMs < 30_000, 'the permit has outlived its replica')
      await wait(10)
    }
    node.failEngine(null)
    while (count() === null) await wait(10)
  })
})

scenario('rows expire as on the node, through steps of the clock', async (rig, { mock }) => {
  const { db, rows, node, count, wait } = rig
  // Reads must omit an expired row before compaction has written its tombstone.
  mock.method(ShardSchedule.prototype, 'run', () => Promise.resolve())
  const properties = [{ key: 'collection.ttl.seconds', value: '10' }]
  const request = { db_name: '', collection_name: 'rows', properties, delete_keys: [] }
  await node.running?.milvus.execute('AlterCollection', request)
  let [id, skewMs] = [0, 0]
  // The first step makes the node publish its clock. The second raises the offset, and the third is a correction that lowers it.
  for (const stepMs of [HOUR_MS, -2 * HOUR_MS, 2 * HOUR_MS]) {
    await rows.insert([{ id: ++id, n: 0 }])
    await wait(8_000)
    // The node reads its clock when it grants a permit, so get one before the step.
    count()
    node.clock?.jump(stepMs)
    rig.skewClock((skewMs += stepMs))
    assert.equal(count(), null, 'the node has not seen the step')
    const live = stepMs === HOUR_MS ? 0 : 1
    assert.deepEqual([await rows.count(), count()], [live, live])
    await wait(4_000)
    assert.deepEqual([count(), await rows.count()], [0, 0])
  }
  await db.close()
})
