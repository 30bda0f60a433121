/** Faults that change a cluster's hosts: new peer addresses, and a disk that is rolled back to an old copy. */
import { PEER_PORT, type SimNode } from '../cluster/sim-node.ts'
import { PEER_PORTS } from '../network/network-frames.ts'
import type { FaultContext, Injectors } from './fault-context.ts'

const ROLLBACK_POLL_MS = 500

export const HOST_FAULTS: Injectors = {
  addressChange: (context) => {
    const { random, cluster } = context
    // Skip the fault if a node is not serving: one that has not joined yet would need a restart to read the new member list.
    if (cluster.nodes.some((node) => node.running === null)) return false
    const count = random.chance(0.5) ? cluster.nodes.length : random.between(1, cluster.nodes.length)
    for (const node of random.shuffle([...cluster.nodes]).slice(0, count)) {
      context.crash(node, random.chance(0.3), context.downMs())
      node.changes = { ...node.changes, peerPort: PEER_PORT + random.below(PEER_PORTS) }
      context.note(node, 'moves to another peer address', { address: node.peerAddress })
    }
    const members = cluster.nodes.map(({ peerAddress }) => peerAddress)
    for (const node of cluster.nodes)
      node.changes = { ...node.changes, join: [], members, formerPeerWaitMs: 0 }
    return true
  },
  rollback: (context) => {
    const node = context.random.pick(context.cluster.nodes)
    if (context.plan.losesMajority || node.running === null || context.atlas.isCorrupt(node)) return false
    context.crash(node, false, context.downMs())
    context.note(node, 'has its disk copied')
    const [disk, copy] = [node.disk, node.copyDisk()]
    const rollBack = (): void => {
      if (context.isHealing || node.disk !== disk) return
      if (node.running === null || !context.atlas.permits(node))
        return context.after(ROLLBACK_POLL_MS, rollBack)
      context.crash(node, context.random.chance(0.5), context.downMs())
      context.atlas.recordLoss(node, true)
      context.note(node, 'has its disk rolled back')
      node.restoreDisk(copy, () => replaceUndetected(context, node))
    }
    context.after(context.durationMs(), rollBack)
    return true
  },
}

/**
 * Handles a node that started on an old copy of its disk undetected, because no peer that knew its later state replied. Raft
 * does not tolerate a voter that loses state, so the node is wiped before it opens a replica, and the checkers need no
 * exception.
 */
function replaceUndetected(context: FaultContext, node: SimNode): void {
  context.note(node, 'started on its old copy undetected')
  context.crash(node, false, context.downMs())
  context.rejoin(node)
}
