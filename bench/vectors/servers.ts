/** Starts and stops the servers, each on a free loopback port and in a directory that survives a restart. */
import { settingsFor } from '../../src/env/nearest-index.ts'
import { startPostgres } from '../stores/postgres-server.ts'
import { BenchNode } from './bench-node.ts'
import { type DataSet, rawMib } from './data-set.ts'
import type { Store } from './stores.ts'

export type Server = {
  readonly address: string
  readonly redisAddress?: string
  readonly pid: number
  readonly stop: () => Promise<void>
}

/** An upper bound for a node of pgvector's graph, without its vector, divided by `m`. */
const GRAPH_BYTES_PER_LINK = 75

/** `profiles` is a directory for CPU profiles of a Holdfast node. */
export async function startServer(
  kind: NonNullable<Store['server']>,
  directory: string,
  data: DataSet,
  profiles: string | undefined,
): Promise<Server> {
  if (kind === 'postgres') return startPostgres(directory, postgresMemory(data))
  const node = new BenchNode(directory, profiles)
  const address = await node.start()
  return { address, redisAddress: node.redisAddress, pid: node.pid, stop: () => node.stop() }
}

/**
 * The table and its index fit in the buffers, and the graph in the memory of its build. Larger settings would count
 * against PostgreSQL: a parallel build allocates all of its memory first, and unused buffers have descriptors.
 */
function postgresMemory(data: DataSet): Readonly<Record<string, string>> {
  const graphMib =
    rawMib(data) + (data.rows * settingsFor(data.dimension).connectivity * GRAPH_BYTES_PER_LINK) / 2 ** 20
  return {
    shared_buffers: `${Math.max(128, Math.ceil(4 * rawMib(data)))}MB`,
    maintenance_work_mem: `${Math.max(64, Math.ceil(graphMib))}MB`,
  }
}
