/**
 * The scenarios of the recovery simulation. Each begins with three caught-up voters, one leader for all data groups and
 * steady writes, and ends with the check of its bound.
 */
import assert from 'node:assert/strict'
import type { SimNode } from '../cluster/sim-node.ts'
import { corruptHistory, fillDisk, freeDisk, historyFiles, keepNearlyFull } from './disk-states.ts'
import {
  type CopyKind,
  DATA_BYTES,
  KIB,
  LOG_BYTES,
  type Recovery,
  type RecoveryWorld,
} from './recovery-world.ts'

export type RecoveryScenario = (world: RecoveryWorld) => Promise<void>
/** A second fault during a recovery. */
type Disturbance = (world: RecoveryWorld, recovery: Recovery) => Promise<void>
type Outage = 'crash' | 'partition'
/** `wipe`: a node returns with an empty disk. `deadNode` and `liveNode`: a new node takes over from one that is removed. */
type Replacement = 'wipe' | 'deadNode' | 'liveNode'

/** The space that a nearly full sender has for history. It holds the writes during two copies, but not those of its outage. */
const HEADROOM_BYTES = DATA_BYTES / 4

const changeLeader: Disturbance = (world, { receiver }) =>
  world.lead(world.random.pick(world.othersThan(receiver, world.leader)))
const restartSender: Disturbance = (world, { receiver, traffic }) =>
  world.restart(traffic.mainSenderTo(receiver))

/** The scenarios that copy an empty replica. They run with both kinds of copy. */
export const COPY_SCENARIOS = {
  join: copy({ kind: 'liveNode' }),
  replacement: copy({}),
  copyWithLeaderChange: copy({ whileCopying: changeLeader }),
  copyWithReceiverCrash: copy({ whileCopying: (world, { receiver }) => world.restart(receiver, 'crash') }),
  copyWithReceiverRestart: copy({ whileCopying: (world, { receiver }) => world.restart(receiver, 'stop') }),
  copyWithSenderRestart: copy({ whileCopying: restartSender, end: 'records' }),
  copyWithSenderLoss,
  copyWithPartition: copy({ whileCopying: partitionReceiver }),
  fullReceiver,
} satisfies Record<string, RecoveryScenario>

export const OTHER_SCENARIOS = {
  outageByCrash: outage({ kind: 'crash' }),
  outageByPartition: outage({ kind: 'partition' }),
  outageWithNewLeader: outage({ whileAway: changeLeader }),
  outageWithRestarts: outage({ whileAway: restartOthers }),
  catchUpWithLeaderChange: outage({ whileCatchingUp: changeLeader }),
  catchUpWithReceiverRestart: outage({ whileCatchingUp: (world, { receiver }) => world.restart(receiver) }),
  catchUpWithSenderRestart: outage({ whileCatchingUp: restartSender }),
  rollingRestart,
  corruptBlocks,
  corruptEngine: corruptEngine(),
  repairWithLeaderChange: corruptEngine(changeLeader),
  repairWithReceiverRestart: corruptEngine((world, { receiver }) => world.restart(receiver)),
  repairWithFullDisk: lastCopyUnderRepair((world) => world.cluster.run(2_000)),
  repairWithFullDiskAtStart: lastCopyUnderRepair((world, { receiver }) => world.restart(receiver)),
  fullSender,
  corruptHistory: unusableHistory('corrupt'),
  deletedHistory: unusableHistory('deleted'),
} satisfies Record<string, RecoveryScenario>

// ---- Outages

function outage(plan: {
  readonly kind?: Outage
  readonly whileAway?: Disturbance
  readonly whileCatchingUp?: Disturbance
}): RecoveryScenario {
  return async (world) => {
    const recovery = world.measure(world.pickFollower())
    const bringBack = takeAway(world, recovery.receiver, plan.kind)
    await writeBetween(world, 0.04, 0.1)
    await plan.whileAway?.(world, recovery)
    await writeBetween(world, 0.04, 0.1)
    const missedBytes = world.missedBytes(recovery)
    await bringBack()
    if (plan.whileCatchingUp !== undefined) {
      await world.receive(recovery, (0.2 + 0.6 * world.random.next()) * missedBytes)
      await plan.whileCatchingUp(world, recovery)
    }
    await world.expectCatchUp(recovery)
  }
}

/** Begins an outage of `node`, and returns the function that ends it. */
function takeAway(
  world: RecoveryWorld,
  node: SimNode,
  kind: Outage = world.random.pick(['crash', 'partition']),
): () => Promise<void> {
  if (kind === 'crash') {
    world.crash(node)
    return () => world.start(node)
  }
  const { network, nodes } = world.cluster
  const others = nodes.filter((other) => other !== node).map(({ host }) => host)
  world.note(`${node.host} is partitioned`)
  network.partition([[node.host], others])
  return async () => {
    world.note('the partition ends')
    // `heal` would also remove the bandwidth limit.
    for (const other of others) {
      network.unblock(node.host, other)
      network.unblock(other, node.host)
    }
  }
}

/** Lets the application write a random amount between two shares of the data. */
function writeBetween(world: RecoveryWorld, low: number, high: number): Promise<void> {
  return world.write(DATA_BYTES * (low + (high - low) * world.random.next()))
}

/** Afterwards no process remembers the entries that the receiver lacks, or the position of its log. */
async function restartOthers(world: RecoveryWorld, { receiver }: Recovery): Promise<void> {
  for (const node of world.random.shuffle(world.othersThan(receiver))) {
    await world.restart(node)
    await world.write(4 * LOG_BYTES)
  }
}

async function rollingRestart(world: RecoveryWorld): Promise<void> {
  for (const node of world.random.shuffle([...world.members])) {
    await world.stop(node)
    const recovery = world.measure(node)
    await writeBetween(world, 0.03, 0.06)
    await world.start(node)
    await world.expectCatchUp(recovery)
  }
}

// ---- Copies

function copy(plan: {
  readonly kind?: Replacement
  readonly whileCopying?: Disturbance
  readonly end?: CopyKind
}): RecoveryScenario {
  return async (world) => {
    const recovery = await beginCopy(world, plan.kind)
    if (plan.whileCopying !== undefined) {
      await receiveMost(world, recovery)
      await plan.whileCopying(world, recovery)
    }
    await world.expectCopy(recovery)
    await world.expectCopyKind(recovery, plan.end)
  }
}

async function partitionReceiver(world: RecoveryWorld, { receiver }: Recovery): Promise<void> {
  const bringBack = takeAway(world, receiver, 'partition')
  await world.cluster.run(world.random.between(500, 8_000))
  await bringBack()
}

/** Replaces a follower with an empty node. */
export async function beginCopy(
  world: RecoveryWorld,
  kind: Replacement = world.random.pick(['wipe', 'deadNode']),
): Promise<Recovery> {
  const old = world.pickFollower()
  if (kind !== 'liveNode') world.crash(old)
  const recovery = world.measure(old)
  if (kind !== 'wipe') return { ...recovery, receiver: await world.replace(old) }
  await world.startEmpty(old)
  return recovery
}

/** Waits until so much has been copied that starting again would exceed the bound. */
function receiveMost(world: RecoveryWorld, recovery: Recovery): Promise<void> {
  return world.receive(recovery, DATA_BYTES * (0.65 + 0.25 * world.random.next()))
}

/** The replaced node stays up, because the group needs its vote once the sender is gone. A second spare replaces the sender. */
async function copyWithSenderLoss(world: RecoveryWorld): Promise<void> {
  await world.stopWrites()
  const recovery = await beginCopy(world, 'liveNode')
  await receiveMost(world, recovery)
  const sender = recovery.traffic.mainSenderTo(recovery.receiver)
  world.crash(sender)
  if (world.members.includes(sender)) await world.replace(sender)
  await world.expectCopy(recovery)
  await world.expectCopyKind(recovery, 'records')
}

/** The replica can read most of its old state, so the repair sends only a small part of the data. */
async function corruptBlocks(world: RecoveryWorld): Promise<void> {
  const recovery = corrupt(world, 0.02)
  await world.waitUntil('the repair has ended', () => !recovery.receiver.hasCorruptEngines)
  await world.expectCopy(recovery, 0.25)
}

/** Nothing is readable. While the other follower is down, no write commits without the replica that is being repaired. */
function corruptEngine(whileCopying?: Disturbance): RecoveryScenario {
  return async (world) => {
    const recovery = corrupt(world, 1)
    const { receiver } = recovery
    await world.receive(recovery, DATA_BYTES * (0.4 + 0.2 * world.random.next()))
    const [other] = world.othersThan(receiver, world.leader) as [SimNode]
    world.crash(other)
    await world.write(3 * LOG_BYTES)
    assert(
      receiver.hasCorruptEngines,
      `writes waited for the end of the repair: ${receiver.host} did not vote meanwhile`,
    )
    await world.start(other)
    if (whileCopying !== undefined) {
      await receiveMost(world, recovery)
      await whileCopying(world, recovery)
    }
    await world.expectCopy(recovery)
  }
}

/**
 * The leader and a replica under repair acknowledge more writes than the log holds, while the third replica is down. Another
 * process then fills the disk of the replica under repair, and the leader is lost for good. Only that replica's log history
 * can bring the third one up to date.
 */
function lastCopyUnderRepair(whileFull: Disturbance): RecoveryScenario {
  return async (world) => {
    const { leader } = world
    const recovery = corrupt(world, 1)
    const { receiver } = recovery
    await world.receive(recovery, DATA_BYTES * (0.1 + 0.2 * world.random.next()))
    const [other] = world.othersThan(receiver, leader) as [SimNode]
    world.crash(other)
    await world.write(6 * LOG_BYTES)
    await world.stopWrites()
    assert(receiver.hasCorruptEngines, 'the repair ended too early')
    fillDisk(world, receiver, world.random.between(0, 512) * KIB)
    await whileFull(world, recovery)
    world.crash(leader)
    freeDisk(world, receiver)
    await world.start(other)
    await world.waitUntil('the repair has ended', () => !receiver.hasCorruptEngines)
    await world.replace(leader)
    await world.expectRedundancy()
  }
}

/** Makes this share of the reads of a follower's engines fail. */
function corrupt(world: RecoveryWorld, share: number): Recovery {
  const victim = world.pickFollower()
  world.note(`the engines of ${victim.host} are corrupt`)
  victim.corruptEngines(share)
  return world.measure(victim)
}

// ---- Disks

/** Both remaining disks are nearly full, so that the leader cannot avoid a refusal by transferring its leadership. */
async function fullSender(world: RecoveryWorld): Promise<void> {
  const recovery = world.measure(world.pickFollower())
  const bringBack = takeAway(world, recovery.receiver)
  await writeBetween(world, 0, 0.1)
  for (const node of world.othersThan(recovery.receiver)) keepNearlyFull(world, node, HEADROOM_BYTES)
  await world.write(1.25 * HEADROOM_BYTES)
  await bringBack()
  await world.expectCopy(recovery)
}

/** The receiver may discard its partial copy to free space, so the bound applies from the moment that space is freed. */
async function fullReceiver(world: RecoveryWorld): Promise<void> {
  const interrupted = await beginCopy(world)
  const { receiver } = interrupted
  await world.receive(interrupted, DATA_BYTES * (0.1 + 0.3 * world.random.next()))
  fillDisk(world, receiver, world.random.between(64, 512) * KIB)
  await writeBetween(world, 0.05, 0.15)
  freeDisk(world, receiver)
  await world.expectCopy(world.measure(receiver))
  await world.expectCopyKind(interrupted, 'records')
}

function unusableHistory(fault: 'corrupt' | 'deleted'): RecoveryScenario {
  return async (world) => {
    const { leader, cluster } = world
    const recovery = world.measure(world.pickFollower())
    const bringBack = takeAway(world, recovery.receiver)
    // Choose among the files that were written during the outage, because the follower needs their entries.
    const older = new Set(leader.disk.paths().map((path) => path.split('/').at(-1)))
    await writeBetween(world, 0.12, 0.2)
    const needed = historyFiles(leader).filter((path) => !older.has(path.split('/').at(-1)))
    if (needed.length === 0) world.note(`${leader.host} has no history file from the outage`)
    else corruptHistory(world, leader, world.random.pick(needed), fault)
    const faultMs = cluster.scheduler.nowMs
    await bringBack()
    await world.expectCopy(recovery)
    const error = cluster.log.lines.find(
      ({ node, level, timeMs }) => node === leader.host && level === 'error' && timeMs >= faultMs,
    )
    assert(error === undefined, `${leader.host} logged an error: ${error?.message}`)
    assert.equal(leader.running?.status().storage.state, 'healthy')
  }
}
