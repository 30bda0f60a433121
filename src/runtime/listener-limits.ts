/** Creates the limits of a node's listeners from its options, and reports them in the log and in `/metrics`. */

import type { Logger } from '../env/logger.ts'
import { nodeMemory } from '../env-node/available-memory.ts'
import { ClientLimits, type LimitHooks, type PortLimiter } from '../env-node/limits/client-limits.ts'
import { LIMIT_DEFAULTS, LIMIT_NAMES, type PortName } from '../env-node/limits/limit-settings.ts'
import { clientThreshold, measureOpenFiles } from '../env-node/limits/open-files.ts'
import type { Metric } from '../server/common/metrics-text.ts'
import type { OptionValues } from './options/option-table.ts'

const MEMORY_SHARE = 1 / 4
const DEFAULT_MEMORY_BYTES_MAX = 2 * 1024 ** 3
/**
 * The share of the file descriptor limit that unauthenticated connections may use. The rest is reserved for authenticated
 * clients, peers, the WAL and RocksDB.
 */
const FILE_DESCRIPTOR_SHARE = 1 / 4
const HTTP_CONNECTIONS_MAX = 1_024
/** Extra connections allowed on the peer port, so that a low `max-connections` does not lock out peers. */
const PEER_CONNECTIONS_HEADROOM = 1_000
const LOG_INTERVAL_MS = 60_000

export type ListenerLimits = Readonly<Record<PortName, PortLimiter>> & {
  readonly metrics: () => readonly Metric[]
}

export function createListenerLimits(
  values: OptionValues,
  requiresAuthentication: () => boolean,
  logger: Logger,
): ListenerLimits {
  const connectionsMax = values['max-connections']
  const filesMax = measureOpenFiles()?.limit ?? Number.POSITIVE_INFINITY
  const limits = new ClientLimits(
    {
      connectionsMax,
      unauthenticatedMax: Math.min(
        values['max-unauthenticated-connections'],
        Math.floor(filesMax * FILE_DESCRIPTOR_SHARE),
      ),
      authenticationTimeoutMs: values['authentication-timeout'],
      streamsMax: values['max-concurrent-streams'],
      memoryBytesMax: values['max-client-memory'] ?? defaultMemoryBytes(),
    },
    { requiresAuthentication, onRefusal: logRefusals(logger), measureOpenFiles },
  )
  if (clientThreshold(filesMax) < connectionsMax)
    logger.warning(
      'the limit on open files allows fewer clients than max-connections; raise ulimit -n or LimitNOFILE',
      { openFilesMax: filesMax, connectionsMax },
    )
  return {
    // The Redis gateway counts its clients itself, because CONFIG SET can change the limit.
    redis: limits.port('redis', Number.POSITIVE_INFINITY),
    milvus: limits.port('milvus'),
    eraft: limits.port('eraft'),
    http: limits.port('http', HTTP_CONNECTIONS_MAX),
    peer: limits.port('peer', connectionsMax + PEER_CONNECTIONS_HEADROOM),
    metrics: () => listenerMetrics(limits),
  }
}

function defaultMemoryBytes(): number {
  const share = Math.floor(nodeMemory.measure().limitBytes * MEMORY_SHARE)
  return Math.min(Math.max(share, LIMIT_DEFAULTS.memoryBytesMax), DEFAULT_MEMORY_BYTES_MAX)
}

function logRefusals(logger: Logger): NonNullable<LimitHooks['onRefusal']> {
  const loggedMs = new Map<string, number>()
  return (port, limit, message, remoteAddress) => {
    const [key, nowMs] = [`${port} ${limit}`, performance.now()]
    if (nowMs - (loggedMs.get(key) ?? Number.NEGATIVE_INFINITY) < LOG_INTERVAL_MS) return
    loggedMs.set(key, nowMs)
    logger.warning(message, { port, remoteAddress })
  }
}

export function listenerMetrics({ ports, budget, openFiles }: ClientLimits): readonly Metric[] {
  budget.refresh()
  const ofFiles = (name: string, help: string, value: number): Metric => ({
    name,
    kind: 'gauge',
    help,
    samples: Number.isFinite(openFiles.limit) ? [{ labels: {}, value }] : [],
  })
  return [
    ofFiles('process_open_fds', 'Open file descriptors (Linux)', openFiles.count),
    ofFiles('process_max_fds', 'Limit on open file descriptors (Linux)', openFiles.limit),
    ofFiles(
      'holdfast_client_limit_fds',
      'Open file descriptors at which new clients are refused (Linux)',
      Math.max(1, clientThreshold(openFiles.limit)),
    ),
    {
      name: 'holdfast_listener_connections',
      kind: 'gauge',
      help: 'Open connections by port and authentication state',
      samples: ports.flatMap(({ name, authenticatedCount, unauthenticatedCount }) => [
        { labels: { port: name, state: 'authenticated' }, value: authenticatedCount },
        { labels: { port: name, state: 'unauthenticated' }, value: unauthenticatedCount },
      ]),
    },
    {
      name: 'holdfast_listener_refusals_total',
      kind: 'counter',
      help: 'Connections and requests that reached a limit, by port and limit',
      samples: ports.flatMap(({ name, refusals }) =>
        LIMIT_NAMES.map((limit) => ({ labels: { port: name, limit }, value: refusals.get(limit) ?? 0 })),
      ),
    },
    {
      name: 'holdfast_client_memory_bytes',
      kind: 'gauge',
      help: 'Request and reply buffers of all clients',
      samples: [{ labels: {}, value: budget.usedBytes }],
    },
    {
      name: 'holdfast_client_memory_limit_bytes',
      kind: 'gauge',
      help: 'The value of max-client-memory',
      samples: [{ labels: {}, value: budget.maxBytes }],
    },
  ]
}
