/** Hosts that change under a cluster: new peer addresses, and a disk that is rolled back to an old copy. */
import { PEER_PORT, type SimNode } from '../cluster/sim-node.ts'
import { PEER_PORTS } from '../network/network-frames.ts'
import type { FaultContext, Injectors } from './fault-context.ts'

const ROLLBACK_POLL_MS = 500

export const HOST_FAULTS: Injectors = {
  addressChange: (context) => {
    const { random, cluster } = context
    // A node that has not joined yet would need a restart to read the new list.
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
 * No peer that remembers the node answered at its start. Raft does not tolerate a voter that forgets, so the node is
 * wiped before it opens a replica, and the checkers stay strict.
 */
function replaceUndetected(context: FaultContext, node: SimNode): void {
  context.note(node, 'started on its old copy undetected')
  context.crash(node, false, context.downMs())
  context.rejoin(node)
}
