/** Hosts that change under a cluster: new peer addresses, and a disk that is rolled back to an old copy. */
import { PEER_PORT, type SimNode } from '../cluster/sim-node.ts'
import { PEER_PORTS } from '../network/network-frames.ts'
import type { Harm, Performers } from './harm.ts'

const ROLLBACK_POLL_MS = 500

export const HOST_FAULTS: Performers = {
  addressChange: (harm) => {
    const { random, cluster } = harm
    // A node that has not joined yet would need a restart to read the new list.
    if (cluster.nodes.some((node) => node.running === null)) return false
    const count = random.chance(0.5) ? cluster.nodes.length : random.between(1, cluster.nodes.length)
    for (const node of random.shuffle([...cluster.nodes]).slice(0, count)) {
      harm.crash(node, random.chance(0.3), harm.downMs())
      node.changes = { ...node.changes, peerPort: PEER_PORT + random.below(PEER_PORTS) }
      harm.note(node, 'moves to another peer address', { address: node.peerAddress })
    }
    const members = cluster.nodes.map(({ peerAddress }) => peerAddress)
    for (const node of cluster.nodes)
      node.changes = { ...node.changes, join: [], members, formerPeerWaitMs: 0 }
    return true
  },
  rollback: (harm) => {
    const node = harm.random.pick(harm.cluster.nodes)
    if (harm.plan.ruins || node.running === null || harm.atlas.isDamaged(node)) return false
    harm.crash(node, false, harm.downMs())
    harm.note(node, 'has its disk copied')
    const [disk, copy] = [node.disk, node.copyDisk()]
    const rollBack = (): void => {
      if (harm.isHealing || node.disk !== disk) return
      if (node.running === null || !harm.atlas.permits(node)) return harm.after(ROLLBACK_POLL_MS, rollBack)
      harm.crash(node, harm.random.chance(0.5), harm.downMs())
      harm.atlas.hurt(node, true)
      harm.note(node, 'has its disk rolled back')
      node.restoreDisk(copy, () => replaceUndetected(harm, node))
    }
    harm.after(harm.durationMs(), rollBack)
    return true
  },
}

/**
 * No peer that remembers the node answered at its start. Raft does not tolerate a voter that forgets, so the node is
 * wiped before it opens a replica, and the checkers stay strict.
 */
function replaceUndetected(harm: Harm, node: SimNode): void {
  harm.note(node, 'started on its old copy undetected')
  harm.crash(node, false, harm.downMs())
  harm.rejoin(node)
}
