/** Lets a checker convert the wall times in replies to logical time. They differ after the clock of a single node was set back. */
import type { SimCluster } from '../cluster/sim-cluster.ts'

/** Returns a function that reads the cluster's clock offset. While no node is running, it returns the last one read. */
export function createOffsetReader(cluster: SimCluster): () => number {
  let offsetMs = 0
  return () => {
    const node = cluster.nodes.find(({ running }) => running !== null)?.running
    if (node) offsetMs = node.status().clockOffsetMs ?? 0
    return offsetMs
  }
}
