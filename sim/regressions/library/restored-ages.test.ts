/** A restored row expires when its TTL has elapsed in real time, whatever the clock offsets of the source and the target. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import type { RestoreFrom } from '../../../src/api/restore-types.ts'
import type { SimNode } from '../../cluster/sim-node.ts'
import { createSimObjectStore } from '../../object-store/object-store.ts'
import { SIM_SNAPSHOTS } from '../../workloads/snapshot-user.ts'
import { runConnected } from './connect-scenario.ts'

const HOUR_MS = 3_600_000
const STORE = 'sim://objects'
const OPTIONS = { schema: { n: 'integer' } } as const
const SNAPSHOT = { table: 'rows', snapshot: 'saved' }
/** The times of each scenario, in seconds of real time. Every simulated cluster starts at the same date. */
const AT = { firstRow: 10, secondRow: 20, restore: 30 }
const TTL_SECONDS = 30

type Host = {
  readonly db: Database
  readonly node: SimNode
  readonly until: (seconds: number) => Promise<void>
  /** Moves the node's wall clock, and lets a log entry use the new time. */
  readonly jump: (deltaMs: number) => Promise<void>
}
type Saved = Readonly<Record<'snapshot' | 'backup', RestoreFrom>>
type Bucket = ReturnType<typeof createSimObjectStore>

function onHost(
  seed: string,
  bucket: Bucket,
  script: (host: Host) => Promise<void>,
  options = {},
): Promise<void> {
  const clock = { skewMsMax: 0, driftPerMillionMax: 0 }
  const node = { snapshots: SIM_SNAPSHOTS, ...options }
  return runConnected({ seed, nodes: 1, clock, bucket, node }, async ({ cluster, connect, wait }) => {
    const [db, node] = [await connect(), cluster.nodes[0] as SimNode]
    const until = (seconds: number): Promise<void> => {
      assert(cluster.scheduler.nowMs < seconds * 1_000, 'the scenario is behind its schedule')
      return wait(seconds * 1_000 - cluster.scheduler.nowMs)
    }
    const jump = async (deltaMs: number): Promise<void> => {
      node.clock?.jump(deltaMs)
      await db.keys.set('jumped', deltaMs)
      await wait(1_500)
    }
    await script({ db, node, until, jump })
    await db.close()
  })
}

/** Leaves the node with a correct wall clock and a clock offset. */
async function runAhead({ jump }: Host, hours: number): Promise<void> {
  await jump(hours * HOUR_MS)
  await jump(-hours * HOUR_MS)
}

/** Writes two rows with a TTL, and saves them in a snapshot and a backup. */
async function save({ db, node, until }: Host): Promise<Saved> {
  const rows = await db.tables.create('rows', OPTIONS)
  const properties = [{ key: 'collection.ttl.seconds', value: String(TTL_SECONDS) }]
  const request = { db_name: '', collection_name: 'rows', properties, delete_keys: [] }
  await node.running?.milvus.execute('AlterCollection', request)
  await until(AT.firstRow)
  await rows.insert([{ id: 1, n: 0 }])
  await until(AT.secondRow)
  await rows.insert([{ id: 2, n: 0 }])
  const { url } = await db.snapshots.create('rows', 'saved')
  const { name } = await db.backup({ to: STORE })
  await until(AT.secondRow + 2)
  return { snapshot: { url }, backup: { url: STORE, backup: name, table: 'rows' } }
}

/** Restores each source under its key, replacing a table of that name, and adds a row. Each row must live for its TTL. */
async function assertAgesKept(
  { db, until }: Host,
  sources: Readonly<Record<string, RestoreFrom>>,
): Promise<void> {
  await until(AT.restore)
  for (const [name, from] of Object.entries(sources)) {
    const restored = await db.snapshots.restore(from, name, { replace: true, allowSchemaChange: true })
    await restored.insert([{ id: 3, n: 0 }])
  }
  const assertIds = async (seconds: number, expected: readonly number[]): Promise<void> => {
    await until(seconds)
    for (const name of Object.keys(sources)) {
      const rows = await db.tables.get(name, OPTIONS).query({ limit: 9 })
      assert.deepEqual([name, seconds, rows.map(({ id }) => id)], [name, seconds, expected])
    }
  }
  await assertIds(AT.firstRow + TTL_SECONDS - 2, [1, 2, 3])
  await assertIds(AT.firstRow + TTL_SECONDS + 2, [2, 3])
  await assertIds(AT.secondRow + TTL_SECONDS - 2, [2, 3])
  await assertIds(AT.secondRow + TTL_SECONDS + 2, [3])
  await assertIds(AT.restore + TTL_SECONDS + 5, [])
}

async function saveElsewhere(bucket: Bucket, aheadHours: number): Promise<Saved> {
  const saved: Saved[] = []
  await onHost('source', bucket, async (host) => {
    await runAhead(host, aheadHours)
    saved.push(await save(host))
  })
  return saved[0] ?? assert.fail()
}

for (const [sourceHours, targetHours] of [
  [0, 2],
  [2, 0],
  [5, 2],
] as const)
  test(`rows keep their age from a cluster with an offset of ${sourceHours} h to one with ${targetHours} h`, async () => {
    const bucket = createSimObjectStore()
    const saved = await saveElsewhere(bucket, sourceHours)
    await onHost('target', bucket, async (host) => {
      await runAhead(host, targetHours)
      await host.db.tables.create('replaced', OPTIONS)
      await assertAgesKept(host, { ...saved, replaced: saved.snapshot })
    })
  })

test('a restore brings back the rows that a jump of the clock has expired', () =>
  onHost('jump', createSimObjectStore(), async (host) => {
    const { backup } = await save(host)
    await runAhead(host, 2)
    assert.equal(await host.db.tables.get('rows').count(), 0)
    await assertAgesKept(host, { rows: SNAPSHOT, backup })
  }))

test('rows that were saved while the clock was behind keep their age after its correction', () =>
  onHost('behind', createSimObjectStore(), async (host) => {
    await host.jump(-2 * HOUR_MS)
    const saved = await save(host)
    await host.jump(2 * HOUR_MS)
    await assertAgesKept(host, { ...saved, rows: SNAPSHOT })
  }))
