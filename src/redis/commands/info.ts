/** INFO [section …]: the Redis fields that apply to Holdfast, and a Holdfast section. */
import type { ByteString } from '../../base/bytes.ts'
import { REDIS_VERSION } from '../../base/version.ts'
import type { Reply } from '../../state/keys/reply.ts'
import { lowerCase } from '../lower-case.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'
import type { ServerFacts } from '../server-facts.ts'

type Field = readonly [name: string, value: string | number]
/** `onlyOnDemand`: omitted by INFO without arguments. */
type Section = {
  readonly title: string
  readonly onlyOnDemand?: true
  readonly fields: (server: ServerFacts) => readonly Field[]
}

const SECONDS_PER_DAY = 86_400

const SECTIONS: readonly Section[] = [
  { title: 'Server', fields: serverFields },
  { title: 'Clients', fields: clientFields },
  { title: 'Memory', fields: memoryFields },
  { title: 'Persistence', fields: persistenceFields },
  { title: 'Stats', fields: statsFields },
  { title: 'Replication', fields: replicationFields },
  { title: 'CPU', fields: cpuFields },
  { title: 'Commandstats', onlyOnDemand: true, fields: commandFields },
  { title: 'Errorstats', fields: errorFields },
  { title: 'Cluster', fields: (server) => [['cluster_enabled', flag(server.configuration.isClustered)]] },
  { title: 'Keyspace', fields: keyspaceFields },
  { title: 'Holdfast', fields: (server) => server.holdfastFacts() },
]

const ALL_NAMES: readonly string[] = ['all', 'everything']

export const INFO: RedisCommandSpec = {
  info: describeCommand({
    name: 'info',
    arity: -1,
    flags: ['loading', 'stale'],
    categories: ['@dangerous'],
    since: '1.0.0',
    summary: 'Returns server information and statistics.',
    group: 'server',
  }),
  run: (_session, args, server) => {
    const names = new Set(args.slice(1).map(lowerCase))
    const wantsAll = ALL_NAMES.some((name) => names.has(name))
    const wantsUsual = names.size === 0 || names.has('default')
    const sections = SECTIONS.filter(({ title, onlyOnDemand }) => {
      return wantsAll || (wantsUsual && onlyOnDemand !== true) || names.has(title.toLowerCase())
    })
    const text: ByteString = sections.map((section) => render(section, server)).join('\r\n')
    return { kind: 'verbatim', format: 'txt', text } satisfies Reply
  },
}

function render(section: Section, server: ServerFacts): ByteString {
  const lines = section.fields(server).map(([name, value]) => `${name}:${value}\r\n`)
  return `# ${section.title}\r\n${lines.join('')}`
}

function serverFields(server: ServerFacts): Field[] {
  const { identity } = server
  const uptimeSeconds = Math.floor((server.monotonicMs() - identity.startedAtMonotonicMs) / 1000)
  return [
    ['redis_version', REDIS_VERSION],
    ['redis_mode', server.configuration.isClustered ? 'cluster' : 'standalone'],
    ['os', identity.operatingSystem],
    ['arch_bits', 64],
    ['process_id', identity.processId],
    ['run_id', identity.runId],
    ['tcp_port', identity.redisPort],
    ['server_time_usec', server.wallMs() * 1000],
    ['uptime_in_seconds', uptimeSeconds],
    ['uptime_in_days', Math.floor(uptimeSeconds / SECONDS_PER_DAY)],
    ['server_name', 'holdfast'],
    ['holdfast_version', identity.holdfastVersion],
    ['holdfast_node_id', identity.nodeId],
  ]
}

function clientFields(server: ServerFacts): Field[] {
  const sessions = [...server.sessions()]
  return [
    ['connected_clients', sessions.length],
    ['maxclients', server.configuration.maxClients],
    ['blocked_clients', sessions.filter(({ blocked }) => blocked !== null).length],
    ['tracking_clients', server.tracking.totals.clients],
    ['pubsub_clients', sessions.filter(({ subscribed }) => subscribed !== null).length],
  ]
}

/** `used_memory` is the memory that max-memory limits: cached values, and writes not yet flushed to the engine. */
function memoryFields(server: ServerFacts): Field[] {
  const usedBytes = server.usedMemoryBytes()
  const residentBytes = server.residentMemoryBytes()
  return [
    ['used_memory', usedBytes],
    ['used_memory_human', megabytes(usedBytes)],
    ...(residentBytes === null ? [] : residentFields(residentBytes)),
    ['used_memory_peak', server.peakMemoryBytes()],
    ['used_memory_peak_human', megabytes(server.peakMemoryBytes())],
    ['maxmemory', 0],
    ['maxmemory_human', '0B'],
    ['maxmemory_policy', 'noeviction'],
  ]
}

function residentFields(bytes: number): Field[] {
  return [
    ['used_memory_rss', bytes],
    ['used_memory_rss_human', megabytes(bytes)],
  ]
}

// Reports AOF with `fsync always`, the Redis equivalent of every acknowledged write being durable.
function persistenceFields(server: ServerFacts): Field[] {
  return [
    ['loading', flag(server.isLoading())],
    ['async_loading', 0],
    ['rdb_bgsave_in_progress', 0],
    ['aof_enabled', 1],
    ['aof_rewrite_in_progress', 0],
  ]
}

function statsFields(server: ServerFacts): Field[] {
  const { counters } = server
  const tracked = server.tracking.totals
  return [
    ['total_connections_received', counters.connectionsReceived],
    ['total_commands_processed', counters.commandsProcessed],
    ['instantaneous_ops_per_sec', server.statistics.operationsPerSecond(server.monotonicMs())],
    ['total_net_input_bytes', counters.inputBytes],
    ['total_net_output_bytes', counters.outputBytes],
    ['rejected_connections', counters.connectionsRejected],
    ['expired_keys', counters.expiredKeys],
    ['evicted_keys', 0],
    ['keyspace_hits', server.statistics.lookups.hits],
    ['keyspace_misses', server.statistics.lookups.misses],
    ['tracking_total_keys', tracked.keys],
    ['tracking_total_items', tracked.items],
    ['tracking_total_prefixes', tracked.prefixes],
    ['pubsub_channels', server.subscriptions.names('channel').length],
    ['pubsub_patterns', server.subscriptions.names('pattern').length],
    ['pubsubshard_channels', server.subscriptions.names('shard').length],
    ['client_output_buffer_limit_disconnections', counters.slowSubscribersClosed],
    ['total_error_replies', counters.errorReplies],
    ['acl_access_denied_auth', server.aclLog.totals.auth],
    ['acl_access_denied_cmd', server.aclLog.totals.command],
    ['acl_access_denied_key', server.aclLog.totals.key],
    ['acl_access_denied_channel', server.aclLog.totals.channel],
  ]
}

function replicationFields(server: ServerFacts): Field[] {
  return [
    ['role', server.role() === 'master' ? 'master' : 'slave'],
    ['connected_slaves', server.connectedReplicas()],
    ['master_failover_state', 'no-failover'],
  ]
}

function cpuFields(server: ServerFacts): Field[] {
  const used = server.cpuMicroseconds()
  if (used === null) return []
  return [
    ['used_cpu_sys', (used.system / 1e6).toFixed(6)],
    ['used_cpu_user', (used.user / 1e6).toFixed(6)],
  ]
}

function keyspaceFields(server: ServerFacts): Field[] {
  return (server.keyspace() ?? []).flatMap(({ keys, expiring, expirySumMs }, database): Field[] => {
    const averageMs = expiring === 0 ? 0 : Math.max(0, Math.round(expirySumMs / expiring - server.wallMs()))
    return keys === 0 ? [] : [[`db${database}`, `keys=${keys},expires=${expiring},avg_ttl=${averageMs}`]]
  })
}

function commandFields(server: ServerFacts): Field[] {
  return server.statistics.commands.map(([name, { calls, durationMs, failures }]) => {
    const microseconds = Math.round(durationMs * 1000)
    const each = (microseconds / calls).toFixed(2)
    const value = `calls=${calls},usec=${microseconds},usec_per_call=${each},rejected_calls=0,failed_calls=${failures}`
    return [`cmdstat_${name}`, value]
  })
}

function errorFields(server: ServerFacts): Field[] {
  return server.statistics.errors.map(([prefix, count]) => [`errorstat_${prefix}`, `count=${count}`])
}

function megabytes(bytes: number): string {
  return `${(bytes / 1024 ** 2).toFixed(2)}M`
}

function flag(value: boolean): number {
  return value ? 1 : 0
}
