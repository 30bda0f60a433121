/** Real Holdfast nodes to compare with redis-server: a single node, or a cluster of three. */
import type { Endpoint } from '../../faults/nemesis/node-process.ts'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'

export type RunningNodes = {
  /** The Redis ports. The first node bootstrapped the cluster. */
  readonly endpoints: readonly Endpoint[]
  stop(): Promise<void>
}

/** `flags`: additional flags of `holdfast start`, for every node. */
export async function startNodes(nodes: 1 | 3, flags: readonly string[] = []): Promise<RunningNodes> {
  const cluster = await startCluster({ nodes, flags })
  return { endpoints: cluster.endpoints, stop: () => cluster.destroy() }
}
