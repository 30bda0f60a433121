/** A cluster in which every sync of every disk is slow. */
import { type RealCluster, startCluster } from '../real-cluster.ts'
import { type NodeDiskFaults, prepareNodeDisk } from './node-disk-faults.ts'

export type SlowClusterOptions = {
  readonly nodes: number
  /** The delay of each sync, applied once the cluster has settled. */
  readonly syncDelayMs: number
}

export async function startSlowCluster({ nodes, syncDelayMs }: SlowClusterOptions): Promise<RealCluster> {
  const disks = new Map<string, NodeDiskFaults>()
  const cluster = await startCluster({
    nodes,
    prepareHome: async (id, home) => {
      const disk = await prepareNodeDisk(home, { isSmall: false, ignoresFsync: false })
      disks.set(id, disk)
      return disk.directory
    },
    environment: (id) => disks.get(id)?.environment ?? {},
  })
  for (const disk of disks.values()) disk.fail({ syncDelayMs })
  return cluster
}
