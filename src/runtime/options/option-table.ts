/**
 * The single definition of every option of `holdfast start`. Flags, environment variables, YAML keys,
 * defaults, help and docs/reference/options.md all derive from this table. One name serves everywhere:
 * `redis-port` is `--redis-port`, `HOLDFAST_REDIS_PORT` and the key `redis-port`.
 */

import { CLUSTER_VERSION_MAX, CLUSTER_VERSION_MIN } from '../../base/format-versions.ts'
import { LOG_LEVELS } from '../../base/log-levels.ts'
import { VERIFICATIONS } from '../../server/backup/format/manifest.ts'
import { SNAPSHOT_DEFAULTS } from '../../server/backup/snapshots/snapshot-options.ts'
import { ROLES } from '../../server/common/roles.ts'
import { BALANCE_DEFAULTS } from '../../server/placement/balance/balance-options.ts'
import { DEFAULT_RETRY_POLICY, REQUEST_TIMEOUT_MS_MAX } from '../../server/routing/retry-policy.ts'
import { BALANCING_MODES } from '../../state/cluster/balance-plan.ts'
import { DATA_GROUPS_MAX } from '../../state/cluster/groups.ts'
import { alertThresholdsKind } from './alert-thresholds-kind.ts'
import { DISCOVERY_OPTIONS } from './discovery-options.ts'
import { LISTENER_OPTIONS } from './listener-options.ts'
import { RECOVERY_OPTIONS } from './recovery-options.ts'
import { RESTORE_OPTIONS } from './restore-options.ts'
import { SECURITY_OPTIONS } from './security-options.ts'
import {
  addressesKind,
  backupKeyKind,
  choiceKind,
  choicesKind,
  DEFAULT_PEER_PORT,
  durationKind,
  hostKind,
  httpUrlKind,
  integerKind,
  nodeIdKind,
  notificationFlagsKind,
  pathKind,
  portKind,
  sizeKind,
  storeKind,
  switchKind,
  type ValueKind,
  webhookKind,
  zoneKind,
} from './value-kinds.ts'

export type OptionSpec<Value> = {
  readonly kind: ValueKind<Value>
  /** Null if the option has no fixed default. */
  readonly default: NoInfer<Value> | null
  /** Describes a default that the node determines at run time, for the help and the reference page. */
  readonly computedDefault?: string
  /** One sentence, without its full stop. */
  readonly summary: string
  /** Further detail for operators, shown only on the reference page. */
  readonly detail?: string
  readonly section: Section
  /** `flag`: not allowed in the configuration file. */
  readonly where?: 'everywhere' | 'flag'
  /** Never shown in an error or a log line. */
  readonly secret?: boolean
}

export const SECTIONS = ['Node', 'Cluster', 'Security', 'Timing', 'Limits', 'Backups', 'Process'] as const
export type Section = (typeof SECTIONS)[number]

export const LOG_FORMATS = ['auto', 'text', 'json'] as const

const MIB = 1_048_576
/** A small host or container lowers it. */
export const DEFAULT_MAX_MEMORY_BYTES: number = 512 * MIB
const HOUR_MS = 3_600_000

function option<Value>(spec: OptionSpec<Value>): OptionSpec<Value> {
  return spec
}

export const OPTIONS = {
  config: option({
    kind: pathKind,
    default: null,
    summary: 'YAML configuration file',
    section: 'Node',
    where: 'flag',
  }),
  'data-dir': option({
    kind: pathKind,
    default: './holdfast-data',
    summary: 'Data directory of this node',
    detail: 'Each node needs its own. The directory is locked while the node runs.',
    section: 'Node',
  }),
  procedures: option({
    kind: pathKind,
    default: null,
    summary: 'JavaScript or TypeScript module whose exports are the procedures that clients can call',
    detail:
      'The node runs its code, and loads it only at the start. Give every node of a cluster the same module.',
    section: 'Node',
  }),
  host: option({
    kind: hostKind,
    default: '127.0.0.1',
    summary: 'Address that all listeners bind to',
    detail: 'A non-loopback address requires a password or `force-insecure-bind`.',
    section: 'Node',
  }),
  'advertise-host': option({
    kind: hostKind,
    default: null,
    computedDefault: '`host`; if that is 0.0.0.0, the entry of this node in `members`, or else the host name',
    summary: 'Host advertised to peers and clients',
    detail: 'Peers and clients must be able to resolve and reach it.',
    section: 'Node',
  }),
  'redis-port': option({
    kind: portKind,
    default: 6379,
    summary: 'Port for Redis clients',
    section: 'Node',
  }),
  'milvus-port': option({
    kind: portKind,
    default: 19_530,
    summary: 'Port for Milvus clients (gRPC and REST)',
    section: 'Node',
  }),
  'eraft-port': option({
    kind: portKind,
    default: null,
    summary: 'Port for eRaft clients (gRPC, no authentication); disabled by default',
    detail: 'On a node with a password, it requires `client-ca-file` or `force-insecure-bind`.',
    section: 'Node',
  }),
  'http-port': option({
    kind: portKind,
    default: 9091,
    summary: 'Port for the dashboard, health checks, status and metrics',
    section: 'Node',
  }),
  'livez-port': option({
    kind: portKind,
    default: null,
    summary: 'Port for GET /livez, served by the watchdog thread; disabled by default',
    detail:
      'Returns 503 while the event loop or the disk is stalled, when `http-port` may not respond at all.',
    section: 'Node',
  }),
  'peer-port': option({
    kind: portKind,
    default: DEFAULT_PEER_PORT,
    summary: 'Port for traffic between nodes',
    section: 'Node',
  }),
  'node-id': option({
    kind: nodeIdKind,
    default: null,
    computedDefault: 'generated at the first start; with `members`, derived from the peer address',
    summary: 'Node ID, stored in the data directory',
    section: 'Cluster',
  }),
  members: option({
    kind: addressesKind,
    default: null,
    summary: 'Peer addresses of the initial members; the same list on every node',
    detail:
      'A node with an empty data directory joins the cluster that these members belong to. A new cluster ' +
      'is bootstrapped only when all of them are running and empty. With this option, `node-id` defaults ' +
      'to a name derived from the peer address, and a node bound to all interfaces advertises the listed ' +
      'host that matches its IP address or host name. Nodes with data use the list to find peers that have ' +
      '[moved](../operations/moving-hosts.md).',
    section: 'Cluster',
  }),
  join: option({
    kind: addressesKind,
    default: null,
    summary: 'Peer addresses of a cluster to join at the first start',
    detail:
      'Without it or `members`, a node with an empty data directory bootstraps a single-node cluster, ' +
      'unless former peers are dialling it. The option may stay set after the node has joined.',
    section: 'Cluster',
  }),
  'hold-cluster-version': option({
    kind: integerKind(1, CLUSTER_VERSION_MAX, 'N', `a cluster version from 1 to ${CLUSTER_VERSION_MAX}`),
    default: null,
    summary: 'Keep the cluster version from rising above this, so that nodes can be rolled back',
    detail:
      'One node with a hold is enough. `holdfast upgrade release` overrides it until the next start. ' +
      `A node does not start if the hold keeps its cluster below version ${CLUSTER_VERSION_MIN}.`,
    section: 'Cluster',
  }),
  groups: option({
    kind: integerKind(1, DATA_GROUPS_MAX, 'N', `an integer from 1 to ${DATA_GROUPS_MAX}`),
    default: 1,
    summary: 'Number of data groups in a new cluster',
    detail:
      'Each group has its own leader, so several nodes accept writes in parallel. Applies only at ' +
      'bootstrap; use `holdfast cluster` to add or remove groups later. All keys of a command or ' +
      'transaction must belong to one group: give them the same hash tag, as in `{user1}:name`.',
    section: 'Cluster',
  }),
  roles: option({
    kind: choicesKind(ROLES),
    default: [...ROLES],
    summary: 'Role labels shown in the status; they do not affect placement (see gateway-only)',
    section: 'Cluster',
  }),
  'gateway-only': option({
    kind: switchKind,
    default: false,
    summary: 'Join as a node that serves clients but stores no keys or rows and never votes',
    detail: 'Requires `join` or `members`. The role is fixed when the node joins.',
    section: 'Cluster',
  }),
  zone: option({
    kind: zoneKind,
    default: null,
    summary: 'Failure domain of this node, such as a rack or an availability zone',
    detail: 'The replicas of each group are spread over as many zones as possible.',
    section: 'Cluster',
  }),
  balancing: option({
    kind: choiceKind(BALANCING_MODES, { on: 'full' }),
    default: BALANCE_DEFAULTS.mode,
    summary: 'Automatic balancing: full evens out replicas and leaders, repair only replaces dead nodes',
    detail:
      "The control leader's settings apply, so set the balancing options alike on all nodes. See " +
      '[Balancing](../operations/scaling.md#balancing).',
    section: 'Cluster',
  }),
  'dead-node-timeout': option({
    kind: durationKind(1_000, 30 * 24 * HOUR_MS),
    default: BALANCE_DEFAULTS.deadNodeMs,
    summary: 'How long a node must be unreachable before its replicas are rebuilt on other nodes',
    section: 'Cluster',
  }),
  'balance-interval': option({
    kind: durationKind(500, 24 * HOUR_MS),
    default: BALANCE_DEFAULTS.intervalMs,
    summary: 'Quiet period before each replica move that only evens out the nodes',
    section: 'Cluster',
  }),
  'max-rebuilds': option({
    kind: integerKind(1, DATA_GROUPS_MAX, 'N', `an integer from 1 to ${DATA_GROUPS_MAX}`),
    default: BALANCE_DEFAULTS.rebuildsMax,
    summary: 'Maximum number of replicas of dead nodes that the cluster rebuilds at once',
    section: 'Cluster',
  }),
  ...SECURITY_OPTIONS,
  heartbeat: option({
    kind: durationKind(5, 5_000),
    default: 30,
    summary: 'Interval between Raft heartbeats',
    section: 'Timing',
  }),
  'election-timeout': option({
    kind: durationKind(50, 60_000),
    default: 150,
    summary: 'Raft election timeout, randomized between one and two times this value',
    detail: 'Must be at least three times `heartbeat`. Raise both on high-latency networks.',
    section: 'Timing',
  }),
  'request-timeout': option({
    kind: durationKind(100, REQUEST_TIMEOUT_MS_MAX),
    default: DEFAULT_RETRY_POLICY.requestTimeoutMs,
    summary: 'How long a request waits for a group that makes no progress, for example during an election',
    section: 'Timing',
  }),
  'max-read-time': option({
    kind: durationKind(0, 24 * HOUR_MS),
    default: 0,
    summary: 'The time after which a query or search fails with readTimeout; 0s sets no limit',
    section: 'Timing',
  }),
  'retry-timeout': option({
    kind: durationKind(50, REQUEST_TIMEOUT_MS_MAX),
    default: DEFAULT_RETRY_POLICY.attemptTimeoutMs,
    summary: 'How long a node waits for a silent peer before it retries; later attempts wait longer',
    section: 'Timing',
  }),
  'retry-max-backoff': option({
    kind: durationKind(4, 5_000),
    default: DEFAULT_RETRY_POLICY.backoffMsMax,
    summary: 'Maximum pause between retries; the pause starts at 4ms, doubles and is randomized',
    section: 'Timing',
  }),
  'drain-timeout': option({
    kind: durationKind(0, 60_000),
    default: 4_000,
    summary: 'Time allowed at shutdown to transfer leadership and finish in-flight requests',
    detail:
      'The node then flushes and closes its storage. If that has not ended 20 s after this timeout, the node exits with ' +
      'code 1, and the next start replays the WAL.',
    section: 'Timing',
  }),
  'max-value-size': option({
    kind: sizeKind(1_024, 64 * MIB),
    default: 64 * MIB,
    summary: 'Maximum size of a string value or hash field',
    detail: 'Applies to the writes that this node receives from clients.',
    section: 'Limits',
  }),
  'legacy-max-value-size': option({
    kind: sizeKind(1_024, 64 * MIB),
    default: null,
    computedDefault: 'the limit that the data directory recorded at its first start',
    summary: 'Value size limit for writes made at cluster version 1',
    detail: 'Set it only to correct the recorded limit, to the `max-value-size` that Holdfast 0.1 ran with.',
    section: 'Limits',
  }),
  'max-memory': option({
    kind: sizeKind(32 * MIB, 1_024 * 1_024 * MIB),
    default: null,
    computedDefault: 'a quarter of the memory of the host or container, at most 512MiB',
    summary: 'Memory budget for the value cache and write buffers; the data set may be larger',
    detail:
      'The cache grows on demand to 40% of the budget, and writes not yet flushed to the storage engine use' +
      ' up to 10%. The process needs another 250 to 400 MiB, most under heavy writes, for code, RocksDB and' +
      ' its SST indexes, the WAL tail and uncollected garbage. Loaded tables use the remaining memory.',
    section: 'Limits',
  }),
  ...RECOVERY_OPTIONS,
  'min-free-space': option({
    kind: sizeKind(0, 1_024 * 1_024 * MIB),
    default: 256 * MIB,
    summary: 'Disk space to keep free beyond what the WAL, flushes and compaction need',
    detail:
      'With less, writes that add data are rejected; reads and deletes continue. Capped at 5% of the ' +
      'file system. docs/operations/disk-space.md describes the whole budget.',
    section: 'Limits',
  }),
  'resume-interval': option({
    kind: durationKind(100, 3_600_000),
    default: 5_000,
    summary: 'Maximum delay between recovery attempts after a disk failure',
    section: 'Timing',
  }),
  'resume-max-attempts': option({
    kind: integerKind(0, 1_000_000, 'N', 'an integer from 0 to 1000000'),
    default: 0,
    summary: 'Recovery attempts after a disk failure before the node reports needs-operator; 0 is unlimited',
    detail: 'The `RESUME` command retries immediately.',
    section: 'Limits',
  }),
  'scrub-interval': option({
    kind: durationKind(1_000, 20 * 24 * 3_600_000),
    default: 24 * 3_600_000,
    summary: 'Interval between scrubs, which read all stored data to detect and repair corruption',
    detail: 'The `SCRUB` command starts one immediately.',
    section: 'Timing',
  }),
  'scrub-rate': option({
    kind: sizeKind(64 * 1_024, 64 * 1_024 * MIB),
    default: 32 * MIB,
    summary: 'Maximum bytes per second that a scrub reads',
    section: 'Limits',
  }),
  ...LISTENER_OPTIONS,
  'redis-mode': option({
    kind: choiceKind(['cluster', 'standalone']),
    default: 'cluster',
    summary: 'Server mode that INFO, HELLO and CLUSTER report to Redis clients',
    detail:
      'With `standalone`, clients that detect a cluster treat the node as one plain Redis server. Replication is unaffected.',
    section: 'Node',
  }),
  ...DISCOVERY_OPTIONS,
  'notify-keyspace-events': option({
    kind: notificationFlagsKind,
    default: null,
    summary: "Keyspace notifications for this node's subscribers, as in Redis; for example Ex",
    section: 'Limits',
  }),
  'backup-to': option({
    kind: storeKind,
    default: null,
    summary: 'Object store or directory for backups; enables scheduled backups',
    detail:
      'The leader of the control group runs the schedule, so set the same backup options on all nodes. ' +
      "Credentials come from the provider's default credential chain. Test a store with `holdfast store " +
      'check URL`.',
    section: 'Backups',
  }),
  'backup-endpoint': option({
    kind: httpUrlKind,
    default: null,
    summary: 'Additional object store endpoint that `backup create --to` may use',
    detail:
      'The node authenticates with its own credentials, so clients may name only this endpoint or that of ' +
      '`backup-to`.',
    section: 'Backups',
  }),
  'backup-interval': option({
    kind: durationKind(1_000, 30 * 24 * HOUR_MS),
    default: null,
    computedDefault: '1h, or three times the duration of a backup if that is longer',
    summary: 'Interval between scheduled backups',
    detail: 'An interval that you set is fixed: backups that take longer run back to back.',
    section: 'Backups',
  }),
  'backup-keep': option({
    kind: durationKind(1_000, 3_650 * 24 * HOUR_MS),
    default: 7 * 24 * HOUR_MS,
    summary: 'Backup retention period, within which the newest backup is also read again',
    detail:
      'The newest verified backup is always kept, as is the newest verified backup that shares no object ' +
      'with it. With `archive-interval`, so is the newest backup before the period, and the archive after it. ' +
      'A shorter period spares backups that were taken under another host name or data path.',
    section: 'Backups',
  }),
  'archive-interval': option({
    kind: durationKind(100, 600_000),
    default: null,
    summary: 'Interval between uploads of the log to `backup-to`; enables point-in-time restore',
    detail:
      'Try 5s. Nothing is uploaded while nothing is written. See [Continuous backup](../operations/continuous-backup.md).',
    section: 'Backups',
  }),
  'backup-verify': option({
    kind: choiceKind(VERIFICATIONS),
    default: 'new',
    summary: 'Objects to read back before a backup completes: new ones, all, or none, not even later',
    section: 'Backups',
  }),
  'backup-skip-indexes': option({
    kind: switchKind,
    default: false,
    summary: 'Leave vector and text index files out of backups and snapshots',
    detail:
      'A restore then builds the indexes again. See [Index files](../operations/backups.md#index-files).',
    section: 'Backups',
  }),
  'backup-key': option({
    kind: backupKeyKind,
    default: null,
    summary: 'Backup encryption key',
    detail:
      'Generate one with `openssl rand -hex 32` and keep a copy elsewhere: backups cannot be restored ' +
      'without it. Prefer `backup-key-file`, the environment or the configuration file to the command line.',
    section: 'Backups',
    secret: true,
  }),
  'backup-key-file': option({
    kind: pathKind,
    default: null,
    summary: 'File whose first line is the backup encryption key',
    section: 'Backups',
  }),
  'allow-unencrypted-backups': option({
    kind: switchKind,
    default: false,
    summary:
      'Write backups, the log archive and snapshots without a key, although they were encrypted before',
    section: 'Backups',
  }),
  ...RESTORE_OPTIONS,
  'snapshot-store': option({
    kind: storeKind,
    default: null,
    computedDefault:
      'the data directory on a single node, or `backup-to` with `restore-if-empty`; none in a larger cluster',
    summary: 'Object store for table snapshots',
    detail:
      'A cluster of several nodes needs one store that all of them reach. It may be the same as `backup-to`. `backup-key` also encrypts snapshots.',
    section: 'Backups',
  }),
  'snapshot-keep-dropped': option({
    kind: durationKind(0, 3_650 * 24 * HOUR_MS),
    default: SNAPSHOT_DEFAULTS.keepDroppedMs,
    summary: 'How long the snapshots of a dropped table stay restorable; pinned ones stay longer',
    section: 'Backups',
  }),
  'restore-timeout': option({
    kind: durationKind(1_000, 30 * 24 * HOUR_MS),
    default: SNAPSHOT_DEFAULTS.restoreTimeoutMs,
    summary: 'A table restore fails after this long without progress',
    section: 'Backups',
  }),
  'log-level': option({
    kind: choiceKind(LOG_LEVELS, { warn: 'warning' }),
    default: 'info',
    summary: 'Minimum log level; audit events are written at every level',
    section: 'Process',
  }),
  'log-format': option({
    kind: choiceKind(LOG_FORMATS),
    default: 'auto',
    summary: 'Log format on standard error; auto is text on a terminal and JSON otherwise',
    section: 'Process',
  }),
  'alert-webhook': option({
    kind: webhookKind,
    default: null,
    summary: 'URL to notify when an alert on this node fires or resolves',
    detail:
      'The payload uses the Alertmanager webhook format, version 4. Delivery is retried for up to 24 hours. ' +
      'Alerts also appear in the log and in `holdfast status`.',
    section: 'Process',
    secret: true,
  }),
  'alert-thresholds': option({
    kind: alertThresholdsKind,
    default: null,
    computedDefault: 'the built-in threshold of each alert',
    summary: 'Thresholds of the built-in alerts, such as DiskLow=20%,NoLeader=30s,BackupFailed=off',
    detail:
      '[Alerts](monitoring.md#alerts) lists the names and defaults; the `Holdfast` prefix is optional. The level at ' +
      'which an alert clears scales with its threshold. A percentage replaces both the default share and the default amount. ' +
      'The Prometheus rule file is not affected.',
    section: 'Process',
  }),
  'idle-when-removed': option({
    kind: switchKind,
    default: false,
    summary: 'After removal from the cluster, stay alive and unready instead of exiting with code 78',
    detail: 'For supervisors that restart every exit, such as Kubernetes.',
    section: 'Process',
  }),
  'stop-with-stdin': option({
    kind: switchKind,
    default: false,
    summary: 'Shut down when standard input closes, for example when the parent process exits',
    section: 'Process',
  }),
} as const

export type OptionName = keyof typeof OPTIONS

type ValueOf<Spec> = Spec extends OptionSpec<infer Value> ? Value : never
/** Options whose default is null may be absent; all others always have a value. */
export type OptionValues = {
  readonly [Name in OptionName]:
    | ValueOf<(typeof OPTIONS)[Name]>
    | (Name extends OptionWithoutDefault ? null : never)
}
type OptionWithoutDefault =
  | 'config'
  | 'advertise-host'
  | 'announce-redis'
  | 'node-id'
  | 'zone'
  | 'raft-snapshot-threshold'
  | 'max-client-memory'
  | 'join'
  | 'members'
  | 'password'
  | 'password-file'
  | 'alert-webhook'
  | 'alert-thresholds'
  | 'backup-to'
  | 'archive-interval'
  | 'backup-endpoint'
  | 'backup-key'
  | 'backup-key-file'

export const OPTION_NAMES = Object.keys(OPTIONS) as readonly OptionName[]

export function isOptionName(name: string): name is OptionName {
  return Object.hasOwn(OPTIONS, name)
}

/** The same entry without its own value type, for code that treats all options alike. */
export function specOf(name: OptionName): OptionSpec<unknown> {
  return OPTIONS[name] as unknown as OptionSpec<unknown>
}

export function environmentVariable(name: OptionName): string {
  return `HOLDFAST_${name.toUpperCase().replaceAll('-', '_')}`
}

export function mayStandInFile(name: OptionName): boolean {
  return specOf(name).where !== 'flag'
}
