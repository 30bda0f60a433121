/** Shared helpers for tests of replicas with failing engines. */
import { EngineFault } from '../../src/env/engine.ts'
import { type ClusterNode, groupOf, type ReplicaCluster } from './replica-cluster.ts'

/** Flushes the state and compacts the log every few entries. */
export const SMALL = {
  logBytesMax: 2_000,
  logKeepBytes: 500,
  checkIntervalMs: 100,
  store: { flushRecords: 5, flushBytes: 1_000, overlayBytesMax: 100_000, cacheBytes: 1_000 },
}

export const full = (): EngineFault => new EngineFault('io', 'group-0', 'no room', { errno: 'ENOSPC' })
export const corruptionFault = (): EngineFault =>
  new EngineFault('corruption', 'group-0/7.sst', 'wrong checksum')

export const isHealthy = (node: ClusterNode): boolean => groupOf(node)?.health.kind === 'healthy'

export async function append(
  cluster: ReplicaCluster,
  count: number,
  among?: readonly ClusterNode[],
): Promise<void> {
  for (let at = 0; at < count; at++)
    await cluster.execute({ kind: 'set', key: `k${at % 50}`, value: `${at} `.padEnd(100, '.') }, among)
}
