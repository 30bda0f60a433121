/**
 * What an operator sees of a recovery that takes longer than every alert's delay, and of one that cannot finish. The clusters
 * hold little data, so the copy rate and the links are slowed down instead.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { renderMetrics } from '../../../src/server/common/metrics-text.ts'
import { examine } from '../../../src/server/monitoring/diagnosis/examine.ts'
import { mergeRecoveries } from '../../../src/server/monitoring/diagnosis/examine-recoveries.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import type { ReplicaRecoveryStatus } from '../../../src/server/monitoring/recovery-progress.ts'
import type { NodeOptions } from '../../../src/server/node/node-options.ts'
import { BALANCE_DEFAULTS } from '../../../src/server/placement/balance/balance-options.ts'
import type { RedisClient } from '../../cluster/redis-client.ts'
import { startScenarioOn } from '../../cluster/scenario.ts'
import { createSimCluster } from '../../cluster/sim-cluster.ts'
import type { SimNode } from '../../cluster/sim-node.ts'
import { fillDisk, freeDisk } from '../../recovery/disk-states.ts'
import { DISK_BYTES, KIB, RecoveryWorld, scaledOptions } from '../../recovery/recovery-world.ts'
import { SteadyWrites } from '../../recovery/steady-writes.ts'
import { createSimClock } from '../../world/clock.ts'
import { createSimRandom } from '../../world/random.ts'
import { attachApplication } from '../library/connect-scenario.ts'
import { sendPlacement } from './operator.ts'

const MINUTE_MS = 60_000
const STEP_MS = 5_000
/** Longer than the delay of `HoldfastRecoveryFailed`, which is the longest. */
const WATCH_MS = 6 * MINUTE_MS
const DATA_BYTES = 1_024 * KIB
/** A copy takes over eight minutes. */
const COPY_RATE = 2 * KIB
const WRITE_BYTES = 256
/** At this round trip, a catch-up of the missed writes takes over seven minutes. */
const ROUND_TRIP_MS = 350
const MISSED_WRITES = 1_300
/** These report reduced redundancy or its cause, and not the state of a recovery. */
const EXPECTED_ALERTS = /^Holdfast(ReplicaUnhealthy|DataCorruption|Disk(Low|Critical))$/

type Watched = {
  readonly world: RecoveryWorld
  readonly follower: SimNode
  /** Connected to the leader. */
  readonly client: RedisClient
  /** Adds keys until the data has this size. */
  readonly load: (dataBytes: number) => Promise<void>
  /** Overwrites small keys, with one log entry for each write. */
  readonly write: (count: number) => Promise<void>
}

async function start(options: Partial<NodeOptions> = {}): Promise<Watched> {
  const scaled = scaledOptions(1, 'records')
  const node = {
    ...scaled,
    // A chunk is sent about once a second, and a catch-up sends one entry per round trip.
    groupOptions: {
      ...scaled.groupOptions,
      snapshotChunkBytes: 2 * KIB,
      maxInflightMessages: 1,
      maxMessageBytes: WRITE_BYTES,
    },
    scrubIntervalMs: 60 * MINUTE_MS,
    // Fewer heartbeats make a simulated minute cheap.
    heartbeatMs: 500,
    electionTimeoutMs: 2_500,
    balance: { ...BALANCE_DEFAULTS, deadNodeMs: 2 * MINUTE_MS },
    copyRate: COPY_RATE,
    ...options,
  }
  const cluster = createSimCluster({
    seed: 1,
    nodes: 4,
    node,
    remembersFrames: false,
    capacityBytes: () => DISK_BYTES,
  })
  const gateway = cluster.nodes[3] as SimNode
  gateway.changes = { isGatewayOnly: true }
  const scenario = await startScenarioOn(cluster)
  const { settle } = scenario
  const random = createSimRandom(1)
  const connect = attachApplication(cluster, () => false)
  const writesTo = (db: Database) => new SteadyWrites(db, createSimClock(cluster.scheduler), random, 2 * KIB)
  const world = new RecoveryWorld(
    scenario,
    random,
    writesTo(await settle('connect', connect(gateway.host))),
    'records',
    [],
  )
  const load = async (dataBytes: number): Promise<void> => {
    await settle('the data is loaded', world.writes.load(dataBytes))
    // A node measures its disk, and trims its history, once a second.
    await cluster.run(2_000)
  }
  await load(DATA_BYTES)
  await world.expectRedundancy()
  const client = await scenario.client(world.leader)
  const write = async (count: number): Promise<void> => {
    for (let at = 0; at < count; at++) {
      const reply = await settle(
        'SET',
        client.call('SET', `hot${at % 8}`, String(random.u32()).padEnd(WRITE_BYTES)),
      )
      assert.equal(reply.kind, 'status', JSON.stringify(reply))
    }
  }
  return { world, client, load, write, follower: world.othersThan(world.leader).at(-1) as SimNode }
}

function statusesOf({ members }: RecoveryWorld): readonly NodeStatus[] {
  return members.flatMap(({ running }) => running?.status() ?? [])
}

function alertsOf(world: RecoveryWorld): readonly string[] {
  const names = statusesOf(world).flatMap(({ alerts }) => alerts.map(({ name }) => name))
  return [...new Set(names)].filter((name) => !EXPECTED_ALERTS.test(name)).sort()
}

function findingsOf(world: RecoveryWorld): string {
  const examined = statusesOf(world).map((status) => ({
    node: status.nodes.find(({ id }) => id === status.nodeId) ?? assert.fail(),
    answer: { status, clockMs: 0, ownClockMs: 0 },
    silence: null,
    closedPorts: [],
  }))
  return examine(examined)
    .map(({ what }) => what)
    .join('\n')
}

function recoveryOf(world: RecoveryWorld): ReplicaRecoveryStatus | undefined {
  return mergeRecoveries(statusesOf(world)).find(({ group }) => group === 1)
}

/** Lets time pass, with some writes in each step, until `isDone` or for `WATCH_MS`. */
async function run({ world, write }: Watched, writesPerStep: number, isDone: () => boolean): Promise<void> {
  for (let elapsedMs = 0; elapsedMs < WATCH_MS && !isDone(); elapsedMs += STEP_MS) {
    await write(writesPerStep)
    await world.cluster.run(STEP_MS)
  }
}

/** Requires that the follower's recovery only moves forward, and that nothing calls it stuck. Returns its last report. */
async function expectProgress(watched: Watched, phase: string): Promise<ReplicaRecoveryStatus> {
  const { world, follower } = watched
  await run(watched, 0, () => (recoveryOf(world)?.doneBytes ?? 0) > 0)
  let last = recoveryOf(world) ?? assert.fail('no recovery is reported')
  await run(watched, 1, () => {
    const now = recoveryOf(world) ?? assert.fail('the recovery is no longer reported')
    assert.deepEqual([now.node, now.phase, now.obstacle], [follower.host, phase, null])
    assert.ok(now.doneBytes >= last.doneBytes, 'the recovery started again')
    assert.equal(now.source, world.leader.host)
    assert.deepEqual(alertsOf(world), [])
    assert.doesNotMatch(findingsOf(world), /stalled|no progress|no leader:|cannot recover/)
    last = now
    return false
  })
  assert.ok(last.remainingMs !== null && last.remainingMs > 0, JSON.stringify(last))
  return last
}

async function expectAlert(watched: Watched, alert: string, writesPerStep: number): Promise<void> {
  const { world, follower } = watched
  await run(watched, writesPerStep, () => alertsOf(world).includes(alert))
  assert.deepEqual(
    alertsOf(world).filter((name) => /^HoldfastRecovery(?!Failed)/.test(name)),
    [alert],
  )
  const findings = findingsOf(world)
    .split('\n')
    .filter((finding) => finding.includes(alert))
  assert.equal(findings.length, 1)
  assert.match(findings[0] ?? '', new RegExp(`^the replica on ${follower.host} cannot recover, because `))
}

/** Removes the limit on the copy rate, and requires that the recovery and its alerts end. */
async function finish(watched: Watched): Promise<void> {
  const { world } = watched
  assert.match(await sendPlacement(world.cluster, ['COPYRATE', 'UNLIMITED']), /bulk/)
  await world.expectRedundancy()
  await world.cluster.run(2 * STEP_MS)
  assert.deepEqual([mergeRecoveries(statusesOf(world)), alertsOf(world)], [[], []])
}

function delayLink({ world, follower }: Watched, delayMs: number): void {
  world.cluster.network.setLink(world.leader.host, follower.host, {
    minLatencyMs: delayMs,
    maxLatencyMs: delayMs,
  })
}

test('the slow copy to an empty node shows its rate and remaining time, and raises no alert', async () => {
  const watched = await start()
  const { world, follower } = watched
  world.crash(follower)
  await world.startEmpty(follower)
  const { bytesPerSecond, remainingBytes, remainingMs } = await expectProgress(watched, 'copy')
  assert.ok(Math.abs(Number(bytesPerSecond) / COPY_RATE - 1) < 0.25, `${bytesPerSecond} bytes per second`)
  assert.ok(Math.abs(Number(remainingMs) / ((1_000 * Number(remainingBytes)) / COPY_RATE) - 1) < 0.3)
  // The leader reports the copy too, for a receiver that does not serve its status yet.
  for (const { running } of [follower, world.leader])
    assert.match(
      renderMetrics(running?.metrics() ?? []),
      new RegExp(
        `^holdfast_recovery_remaining_seconds\\{group="1",node="${follower.host}",phase="copy"\\} [1-9]`,
        'm',
      ),
    )
  const dashboard = world.leader.running?.dashboard.state() ?? assert.fail()
  await world.cluster.run(1_000)
  assert.equal((await dashboard).recoveries?.[0]?.source, world.leader.host)
  await finish(watched)
})

test('a replica with uncommitted entries does not report stalled commits during its copy', async () => {
  const watched = await start({ logHistoryBytesMax: 0 })
  const { world, follower, client, load } = watched
  // The leader holds its history for a follower that lagged during the load, until it next measures its disk.
  await world.cluster.run(2_000)
  // The follower stores an entry, and crashes before the leader learns of that.
  const { leader } = world
  for (const { host } of world.othersThan(leader)) world.cluster.network.block(host, leader.host)
  void client.call('SET', 'uncommitted', 'entry')
  await world.cluster.run(100)
  follower.crash('nothing', false)
  // Otherwise the blocked acknowledgement can arrive when the link heals.
  world.cluster.network.reset(follower.host, leader.host)
  for (const { host } of world.othersThan(leader, follower)) world.cluster.network.unblock(host, leader.host)
  await load(2 * DATA_BYTES)
  world.cluster.network.heal()
  await world.start(follower)
  await expectProgress(watched, 'copy')
  const { lastIndex, commit } =
    follower.replicas.find(({ group }) => group === 1)?.raft.status() ?? assert.fail()
  assert.ok(lastIndex > commit, 'the scenario left no uncommitted entry')
  await finish(watched)
})

test('a slow repair does not count as failed, and one without a sender does', async () => {
  const watched = await start({ scrubIntervalMs: STEP_MS })
  const { world, follower } = watched
  follower.corruptEngines(1)
  await expectProgress(watched, 'copy')
  assert.equal(follower.running?.status().storage.state, 'degraded')
  const { network, nodes } = world.cluster
  network.partition([[follower.host], nodes.filter((node) => node !== follower).map(({ host }) => host)])
  await expectAlert(watched, 'HoldfastRecoveryStalled', 0)
  await run(watched, 0, () => alertsOf(world).includes('HoldfastRecoveryFailed'))
  assert.ok(alertsOf(world).includes('HoldfastRecoveryFailed'))
  network.heal()
  await world.cluster.run(MINUTE_MS)
  await finish(watched)
})

test('a slow catch-up raises no alert until the writes outpace it', async () => {
  const watched = await start()
  const { world, follower, write } = watched
  world.crash(follower)
  await write(MISSED_WRITES)
  assert.ok((world.leader.running?.status().storage.logHistoryBytes ?? 0) > (MISSED_WRITES * WRITE_BYTES) / 2)
  await world.start(follower)
  delayLink(watched, ROUND_TRIP_MS)
  await expectProgress(watched, 'catch-up')
  await expectAlert(watched, 'HoldfastRecoveryOutpaced', 20)
  world.cluster.network.heal()
  await finish(watched)
})

test('the slow refill of a corrupt WAL does not count as failed', async () => {
  const watched = await start()
  const { world, follower, write } = watched
  await write(32)
  follower.crash('reset', false)
  for (const path of follower.disk.paths().filter((one) => one.startsWith('log/')))
    if (follower.disk.bytes(path).length > 8 * KIB) follower.disk.flipBit(path, 8 * KIB, 0)
  await write(MISSED_WRITES)
  await world.start(follower)
  delayLink(watched, ROUND_TRIP_MS)
  await expectProgress(watched, 'catch-up')
  assert.match(follower.running?.status().storage.reason ?? '', /the WAL is corrupt/)
  world.cluster.network.heal()
  await finish(watched)
})

test('a copy that does not fit names the full disk', async () => {
  const watched = await start()
  const { world, follower } = watched
  world.crash(follower)
  await world.startEmpty(follower)
  await run(watched, 0, () => (recoveryOf(world)?.doneBytes ?? 0) > 0)
  fillDisk(world, follower, 256 * KIB)
  await expectAlert(watched, 'HoldfastRecoveryDiskFull', 0)
  freeDisk(world, follower)
  await finish(watched)
})

test('a copy that repeats names the lost history', async () => {
  const watched = await start({ copyRate: 8 * KIB })
  const { world, follower, load } = watched
  world.crash(follower)
  await world.startEmpty(follower)
  await run(watched, 0, () => (recoveryOf(world)?.doneBytes ?? 0) > 0)
  // The next copy must send the new keys, so it outlasts the alert's delay.
  for (const share of [1.25, 1.5, 1.75]) {
    // This leaves space for the writes, but none for a history.
    for (const node of world.othersThan(follower)) {
      const { availableBytes = 0 } = node.running?.status().storage ?? {}
      fillDisk(world, node, node.disk.freeBytes() - availableBytes + 1.5 * DATA_BYTES)
    }
    await load(share * DATA_BYTES)
  }
  await expectAlert(watched, 'HoldfastRecoveryHistoryLost', 0)
  await finish(watched)
})
