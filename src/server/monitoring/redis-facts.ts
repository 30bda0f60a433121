/** Implements the server interface of the connection-level Redis commands (redis/server-facts.ts). */
import type { OperationLatencies } from '../../base/operation-latencies.ts'
import type { Clock } from '../../env/clock.ts'
import { AclLog } from '../../redis/acl/acl-log.ts'
import { ClientPause } from '../../redis/client-pause.ts'
import type { CommandTable } from '../../redis/command-table.ts'
import { CommandStatistics } from '../../redis/monitoring/command-statistics.ts'
import { Monitors } from '../../redis/monitoring/monitors.ts'
import type { RedisConfiguration } from '../../redis/redis-configuration.ts'
import type { BackupControl, ServerFacts, ServerIdentity } from '../../redis/server-facts.ts'
import type { RedisService } from '../gateway/redis/redis-service.ts'
import type { NodeStatus } from './node-status.ts'

export type RedisFactsOptions = {
  readonly clock: Clock
  readonly table: CommandTable
  readonly configuration: RedisConfiguration
  readonly latencies: OperationLatencies
  readonly identity: ServerIdentity
  readonly access: ServerFacts['access']
  readonly secretHex: ServerFacts['secretHex']
  readonly service: () => RedisService
  readonly status: () => NodeStatus
  readonly isLoading: () => boolean
  readonly resumeStorage: ServerFacts['resumeStorage']
  readonly scrubStorage: ServerFacts['scrubStorage']
  readonly killScripts: ServerFacts['killScripts']
  readonly leadsData: () => boolean
  readonly memoryBytes: () => number
  readonly residentMemoryBytes: () => number | null
  readonly keyspace: ServerFacts['keyspace']
  readonly subscriptions: ServerFacts['subscriptions']
  readonly pubsub: ServerFacts['pubsub']
  readonly counters: ServerFacts['counters']
  readonly tracking: ServerFacts['tracking']
  readonly cpuMicroseconds: ServerFacts['cpuMicroseconds']
  readonly cluster: ServerFacts['cluster']
  readonly backups: BackupControl
  readonly snapshots: ServerFacts['snapshots']
  readonly placement: ServerFacts['placement']
  readonly recovery: ServerFacts['recovery']
  readonly fenceNotice: ServerFacts['fenceNotice']
  readonly diagnose: ServerFacts['diagnose']
  readonly upgrade: ServerFacts['upgrade']
}

export function makeRedisFacts(options: RedisFactsOptions): ServerFacts {
  const clientPause = new ClientPause()
  let peakBytes = 0
  const measureMemory = (): number => {
    const usedBytes = options.memoryBytes()
    peakBytes = Math.max(peakBytes, usedBytes)
    return usedBytes
  }
  return {
    commands: options.table,
    configuration: options.configuration,
    identity: options.identity,
    access: options.access,
    secretHex: options.secretHex,
    aclLog: new AclLog(() => options.clock.wallMs()),
    counters: options.counters,
    tracking: options.tracking,
    monitors: new Monitors(() => options.clock.wallMs()),
    cpuMicroseconds: options.cpuMicroseconds,
    statistics: new CommandStatistics(
      () => options.configuration.slowLog,
      () => options.clock.wallMs(),
      options.latencies,
    ),
    clientPause,
    wallMs: () => options.clock.wallMs(),
    monotonicMs: () => options.clock.monotonicMs(),
    // Every node accepts writes and forwards them, so clients never need to look for a master.
    role: () => 'master',
    isLoading: options.isLoading,
    keyspace: options.keyspace,
    subscriptions: options.subscriptions,
    pubsub: options.pubsub,
    usedMemoryBytes: measureMemory,
    residentMemoryBytes: options.residentMemoryBytes,
    peakMemoryBytes: () => {
      measureMemory()
      return peakBytes
    },
    connectedReplicas: () => (options.leadsData() ? dataReplicas(options.status()) - 1 : 0),
    certainReplicas: () => Math.floor(dataReplicas(options.status()) / 2),
    pauseClients: (durationMs, mode) => {
      const nowMs = options.clock.monotonicMs()
      clientPause.begin(nowMs, nowMs + durationMs, mode)
      options.clock.setTimer(durationMs, () => {
        if (clientPause.untilMs <= options.clock.monotonicMs()) clientPause.end()
      })
    },
    unpauseClients: () => clientPause.end(),
    sessions: () => options.service().sessions(),
    closeSession: (id) => options.service().closeSession(id),
    resumeStorage: options.resumeStorage,
    scrubStorage: options.scrubStorage,
    killScripts: options.killScripts,
    holdfastFacts: () => holdfastFacts(options.status()),
    cluster: options.cluster,
    backups: options.backups,
    snapshots: options.snapshots,
    placement: options.placement,
    recovery: options.recovery,
    fenceNotice: options.fenceNotice,
    diagnose: options.diagnose,
    upgrade: options.upgrade,
  }
}

function dataReplicas(status: NodeStatus): number {
  return status.groups.find((group) => group.slots.length > 0)?.replicas.length ?? 1
}

function holdfastFacts(status: NodeStatus): (readonly [string, string | number])[] {
  const facts: (readonly [string, string | number])[] = [
    ['node_id', status.nodeId],
    ['cluster_id', status.clusterId ?? ''],
    ['http_port', status.nodes.find(({ id }) => id === status.nodeId)?.http?.port ?? 0],
    ['nodes', status.nodes.length],
    ['storage_state', status.storage.state],
  ]
  for (const group of status.groups) {
    const { gid, term, leader, commit, local } = group
    facts.push([
      `group_${gid}`,
      `leader=${leader ?? ''},term=${term},commit=${commit},applied=${local?.applied ?? ''},replicas=${group.replicas.length}`,
    ])
  }
  return facts
}
