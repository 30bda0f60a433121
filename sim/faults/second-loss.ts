/**
 * Further faults on a host while it repairs a data loss. A repair lasts only milliseconds, so random faults
 * rarely hit one. This fault causes a repair, waits for it, and prolongs it.
 *
 * The records written during the repair are corrupted, which exposes older ones. The process finds the
 * corruption when a failed write makes it reopen its WAL, or when a failed engine restarts a replica, in any
 * order.
 */
import type { SimNode } from '../cluster/sim-node.ts'
import { corruptTail } from './corrupt-log.ts'
import { failEngine, slowEngine } from './disk-faults.ts'
import type { FaultContext, Injectors } from './fault-context.ts'

const BLOCKED_MS_MAX = 1_000
const POLL_INTERVAL_MS = 2
const POLLS_MAX = 1_000
const FAULTS_MAX = 12

type FollowUpFault = (context: FaultContext, node: SimNode, forMs: number) => void

export const SECOND_LOSS: Injectors = {
  secondLoss: (context) => {
    const { random, cluster, atlas } = context
    const permitted = cluster.nodes.filter((node) => node.isUp && atlas.permits(node))
    if (permitted.length === 0) return false
    const node = random.pick(permitted)
    // Entries that a leader appends while it cannot send will be overwritten.
    const forMs = random.next() * BLOCKED_MS_MAX
    context.note(node, 'has its outgoing messages blocked before a data loss')
    for (const { host } of cluster.nodes) if (host !== node.host) block(context, node.host, host, forMs)
    context.undoAfter(forMs * random.next(), () => lose(context, node))
    return true
  },
}

function lose(context: FaultContext, node: SimNode): void {
  const { random, atlas } = context
  if (!node.isUp || !atlas.permits(node)) return
  const downMs = context.downMs()
  context.crash(node, random.chance(0.5), downMs)
  atlas.recordLoss(node, true)
  if (random.chance(0.3)) {
    context.note(node, 'loses its engines')
    node.loseEngines()
  } else context.note(node, 'has a corrupt WAL', { corruption: corruptTail(node.disk, random) })
  const isRepairing = (): boolean => node.isUp && node.replicas.some(({ raft }) => raft.isRepairing)
  context.undoAfter(downMs, () => asSoonAs(context, isRepairing, () => injectFollowUps(context, node)))
}

/** Runs `run` once the condition holds, or never if it does not hold soon. */
function asSoonAs(context: FaultContext, condition: () => boolean, run: () => void, polls = POLLS_MAX): void {
  if (condition()) run()
  else if (polls > 0) context.undoAfter(POLL_INTERVAL_MS, () => asSoonAs(context, condition, run, polls - 1))
}

function block(context: FaultContext, from: string, to: string, forMs: number): void {
  context.cluster.network.block(from, to)
  context.undoAfter(forMs, () => context.cluster.network.unblock(from, to))
}

function injectFollowUps(context: FaultContext, node: SimNode): void {
  const { random, cluster } = context
  const spanMs = random.pick([20, 200, 1_000])
  // Block one peer to prolong the repair: a replica that may have lost a vote must hear from every other voter.
  const peer = random.pick(cluster.nodes.filter((other) => other !== node))
  context.note(node, 'receives nothing from a peer during its repair', { peer: peer.host })
  block(context, peer.host, node.host, 2 * spanMs)
  if (random.chance(0.5)) fillEngine(context, node, spanMs)
  for (let faults = random.between(2, FAULTS_MAX); faults > 0; faults--) {
    const fault = random.pick([corruptWal, corruptWal, failWrite, fillEngine, delayEngine])
    context.undoAfter(random.next() * spanMs, () => fault(context, node, random.next() * spanMs))
  }
}

const corruptWal: FollowUpFault = (context, node) => {
  if (!context.atlas.permits(node)) return
  context.atlas.recordLoss(node, true)
  context.note(node, 'has further WAL corruption', { corruption: corruptTail(node.disk, context.random) })
}

const failWrite: FollowUpFault = (context, node) => {
  context.stateOf(node).mayFail = true
  context.note(node, 'has a failing write')
  const { disk } = node
  disk.setFaults(({ operation }) => {
    if (operation !== 'write') return null
    disk.setFaults(null)
    return { kind: 'error', errno: 'EIO' }
  })
}

const fillEngine: FollowUpFault = (context, node, forMs) => {
  failEngine(context, node, 'ENOSPC')
  context.undoAfter(forMs, () => {
    node.failEngine(null)
    // A restarting replica rereads the WAL, and then opens its engine.
    const isOpening = (): boolean => node.calls.latest.some((call) => call.startsWith('open group-'))
    asSoonAs(context, isOpening, () => {
      for (const fault of [corruptWal, failWrite, delayEngine])
        if (context.random.chance(0.7)) fault(context, node, 1_000)
    })
  })
}

const delayEngine: FollowUpFault = (context, node, forMs) => slowEngine(context, node, forMs / 4, forMs)
