/**
 * Every option of `holdfast start`, once. Flags, environment variables, YAML keys, defaults, help
 * and docs/reference/options.md all derive from this table; an option that is not here does not
 * exist. One name serves everywhere: `redis-port` is `--redis-port`, `HOLDFAST_REDIS_PORT` and
 * the key `redis-port`.
 */
import { DATA_GROUPS_MAX } from '../../cluster/groups.ts'
import { ROLES } from '../../server/roles.ts'
import { VERIFICATIONS } from '../../storage/backup/manifest.ts'
import {
  addressesKind,
  backupKeyKind,
  choiceKind,
  choicesKind,
  durationKind,
  hostKind,
  httpUrlKind,
  integerKind,
  nodeIdKind,
  pathKind,
  portKind,
  secretKind,
  sizeKind,
  storeKind,
  switchKind,
  type ValueKind,
  webhookKind,
} from './value-kinds.ts'

export type OptionSpec<Value> = {
  readonly kind: ValueKind<Value>
  /** null: none. */
  readonly default: NoInfer<Value> | null
  /** One sentence, without its full stop. */
  readonly summary: string
  /** More of what an operator should know, for the reference page only. */
  readonly detail?: string
  readonly section: Section
  /** `flag`: not in the file. */
  readonly where?: 'everywhere' | 'flag'
  /** Never shown in an error or a log line. */
  readonly secret?: boolean
}

export const SECTIONS = ['Where', 'Cluster', 'Security', 'Timing', 'Limits', 'Backups', 'Process'] as const
export type Section = (typeof SECTIONS)[number]

export const LOG_LEVELS = ['debug', 'info', 'warning', 'error'] as const
export const LOG_FORMATS = ['auto', 'text', 'json'] as const

const MIB = 1_048_576
const HOUR_MS = 3_600_000

function option<Value>(spec: OptionSpec<Value>): OptionSpec<Value> {
  return spec
}

export const OPTIONS = {
  config: option({
    kind: pathKind,
    default: null,
    summary: 'YAML file with options',
    section: 'Where',
    where: 'flag',
  }),
  'data-dir': option({
    kind: pathKind,
    default: './holdfast-data',
    summary: 'Directory that holds everything this node stores',
    detail: 'One directory belongs to one node. A second process on the same directory is refused.',
    section: 'Where',
  }),
  host: option({
    kind: hostKind,
    default: '127.0.0.1',
    summary: 'Address all ports are bound to',
    detail: 'Anything beyond loopback needs a password, or `force-insecure-bind`.',
    section: 'Where',
  }),
  'advertise-host': option({
    kind: hostKind,
    default: null,
    summary: 'Host that other nodes and clients are told to use, if it is not the one bound to',
    detail:
      'They must be able to resolve and reach it. With `host: 0.0.0.0` and without this they are told the name of the machine.',
    section: 'Where',
  }),
  'redis-port': option({
    kind: portKind,
    default: 6379,
    summary: 'Port for Redis clients',
    section: 'Where',
  }),
  'milvus-port': option({
    kind: portKind,
    default: 19_530,
    summary: 'Port for Milvus clients (gRPC)',
    section: 'Where',
  }),
  'eraft-port': option({
    kind: portKind,
    default: null,
    summary: 'Port for clients of eRaft (gRPC). They know no password. Off by default',
    section: 'Where',
  }),
  'http-port': option({
    kind: portKind,
    default: 9091,
    summary: 'Port for health checks, status and metrics',
    section: 'Where',
  }),
  'livez-port': option({
    kind: portKind,
    default: null,
    summary:
      'Port of a GET /livez that a thread of its own answers: 503 while the main loop or the disk is stuck, where http-port would say nothing at all. Off by default',
    section: 'Where',
  }),
  'peer-port': option({
    kind: portKind,
    default: 7400,
    summary: 'Port for the other nodes',
    section: 'Where',
  }),
  'node-id': option({
    kind: nodeIdKind,
    default: null,
    summary: 'Name of this node; drawn at the first start if not given, and kept in the data directory',
    section: 'Cluster',
  }),
  join: option({
    kind: addressesKind,
    default: null,
    summary: 'Peer addresses of a cluster to join at the first start',
    detail:
      'Without it, the first start on an empty directory creates a cluster of one. A node that has joined ' +
      'may be started with the same value again.',
    section: 'Cluster',
  }),
  groups: option({
    kind: integerKind(1, DATA_GROUPS_MAX, 'N', `a whole number, 1 to ${DATA_GROUPS_MAX}`),
    default: 1,
    summary: 'Groups among which a new cluster shares its keys',
    detail:
      'Each has a leader of its own, so several nodes take writes at the same time. Counts when `start` without `join` founds ' +
      'a cluster on an empty directory; later `holdfast cluster` adds and removes groups. With more than one, a command or ' +
      'transaction can only name keys of one group: give them the same hash tag, as in `{user1}:name`.',
    section: 'Cluster',
  }),
  roles: option({
    kind: choicesKind(ROLES),
    default: [...ROLES],
    summary: 'What this node does',
    section: 'Cluster',
  }),
  password: option({
    kind: secretKind,
    default: null,
    summary: 'Password that clients must give with AUTH',
    detail:
      'A password on the command line can be read by every user of the machine in the process list: prefer ' +
      '`password-file`, the environment or the configuration file.',
    section: 'Security',
    secret: true,
  }),
  'password-file': option({
    kind: pathKind,
    default: null,
    summary: 'File whose first line is the password',
    section: 'Security',
  }),
  'force-insecure-bind': option({
    kind: switchKind,
    default: false,
    summary: 'Bind beyond loopback although anyone who reaches the ports can read and change everything',
    section: 'Security',
  }),
  'peer-tls-dir': option({
    kind: pathKind,
    default: null,
    summary:
      'Directory with ca.crt, tls.crt and tls.key: nodes prove to each other that they are nodes, and encrypt',
    detail:
      'All nodes need one, each with a certificate of the same authority, which should sign for nothing else. Renewed files are taken over ' +
      'within a minute. [How to make them](../operations/first-cluster.md#certificates).',
    section: 'Security',
  }),
  heartbeat: option({
    kind: durationKind(5, 5_000),
    default: 30,
    summary: 'How often a leader tells its followers that it is there',
    section: 'Timing',
  }),
  'election-timeout': option({
    kind: durationKind(50, 60_000),
    default: 150,
    summary:
      'How long a follower waits for its leader before it campaigns; it draws between one and two times this',
    detail: 'At least three times `heartbeat`. Raise both on slow or distant networks.',
    section: 'Timing',
  }),
  'drain-timeout': option({
    kind: durationKind(0, 60_000),
    default: 4_000,
    summary: 'How long a stopping node hands over leadership and answers what is in flight',
    section: 'Timing',
  }),
  'max-value-size': option({
    kind: sizeKind(1_024, 64 * MIB),
    default: 64 * MIB,
    summary: 'Largest value of a key, and of a field of a hash',
    section: 'Limits',
  }),
  'max-memory': option({
    kind: sizeKind(32 * MIB, 1_024 * 1_024 * MIB),
    default: 512 * MIB,
    summary: 'Ceiling of cached values and of writes that wait for the engine; data itself may be larger',
    detail:
      'Four tenths of it are for the cache, one tenth for the writes; both are counted by what they take, and the ' +
      'cache grows as values are written and read. The process needs 250 to 400 MiB besides, most while ' +
      "much is written: the program, `RocksDB` and its files' indexes, the log's end, garbage that is not collected yet.",
    section: 'Limits',
  }),
  'min-free-space': option({
    kind: sizeKind(0, 1_024 * 1_024 * MIB),
    default: 256 * MIB,
    summary: 'With less room on the disk, what makes data grow is refused',
    detail:
      'Reads and deletes go on, and so does the log, which needs the room. Of a small file system it is a ' +
      'twentieth at most. Writes resume when half as much again is free.',
    section: 'Limits',
  }),
  'resume-interval': option({
    kind: durationKind(100, 3_600_000),
    default: 5_000,
    summary: 'Longest pause between attempts to write again after a failure of the disk',
    section: 'Timing',
  }),
  'resume-max-attempts': option({
    kind: integerKind(0, 1_000_000, 'N', 'a whole number, 0 to 1000000'),
    default: 0,
    summary: 'Attempts to write again before the node says that it needs an operator; 0: no limit',
    detail: 'The command `RESUME` tries again at any time.',
    section: 'Limits',
  }),
  'scrub-interval': option({
    kind: durationKind(1_000, 20 * 24 * 3_600_000),
    default: 24 * 3_600_000,
    summary: 'How often everything stored is read again, to find and repair damage before it is needed',
    detail: 'The command `SCRUB` does it at once.',
    section: 'Timing',
  }),
  'scrub-rate': option({
    kind: sizeKind(64 * 1_024, 64 * 1_024 * MIB),
    default: 32 * MIB,
    summary: 'How much of it is read in a second',
    section: 'Limits',
  }),
  'max-connections': option({
    kind: integerKind(1, 1_000_000, 'N', 'a whole number, 1 to 1000000'),
    default: 10_000,
    summary: 'Client connections; more are refused with an error',
    section: 'Limits',
  }),
  'backup-to': option({
    kind: storeKind,
    default: null,
    summary: 'Object store in which backups are kept; without it none are made unasked',
    detail:
      'The node that leads the control group makes them, so all nodes need the same options. Credentials come from ' +
      'where the tools of the service look for them. `holdfast store check URL` says whether a store is fit.',
    section: 'Backups',
  }),
  'backup-endpoint': option({
    kind: httpUrlKind,
    default: null,
    summary: 'A server that `backup create --to` may name as its `endpoint`, beside that of `backup-to`',
    detail:
      'The node signs in there with its own credentials, so its clients do not get to choose the server.',
    section: 'Backups',
  }),
  'backup-interval': option({
    kind: durationKind(1_000, 30 * 24 * HOUR_MS),
    default: HOUR_MS,
    summary: 'How long after a backup the next one is made',
    section: 'Backups',
  }),
  'backup-keep': option({
    kind: durationKind(1_000, 3_650 * 24 * HOUR_MS),
    default: 7 * 24 * HOUR_MS,
    summary: 'Backups that are older are removed',
    detail: 'Never the newest verified one, nor the newest verified one that shares no object with it.',
    section: 'Backups',
  }),
  'backup-verify': option({
    kind: choiceKind(VERIFICATIONS),
    default: 'new',
    summary: 'What is read back before a backup counts: what it has written, all that it needs, or nothing',
    section: 'Backups',
  }),
  'backup-key': option({
    kind: backupKeyKind,
    default: null,
    summary: 'Key with which backups are encrypted',
    detail:
      '`openssl rand -hex 32` makes one. Keep it elsewhere too: without it nobody can read the backups. Prefer ' +
      '`backup-key-file`, the environment or the configuration file to the command line.',
    section: 'Backups',
    secret: true,
  }),
  'backup-key-file': option({
    kind: pathKind,
    default: null,
    summary: 'File whose first line is the key of the backups',
    section: 'Backups',
  }),
  'log-level': option({
    kind: choiceKind(LOG_LEVELS),
    default: 'info',
    summary: 'Least important log line that is written',
    section: 'Process',
  }),
  'log-format': option({
    kind: choiceKind(LOG_FORMATS),
    default: 'auto',
    summary: 'Form of log lines on standard error; auto: text on a terminal, JSON elsewhere',
    section: 'Process',
  }),
  'alert-webhook': option({
    kind: webhookKind,
    default: null,
    summary: 'Address that is told by HTTP when an alert of this node fires or is over',
    detail:
      "The body is that of Prometheus' Alertmanager (webhook, version 4), so what receives those takes these. It is " +
      'sent again until it is taken. Alerts are in the log and in `holdfast status` in any case.',
    section: 'Process',
    secret: true,
  }),
  'stop-with-stdin': option({
    kind: switchKind,
    default: false,
    summary: 'Stop when standard input ends, as it does when the process that started this one is gone',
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
  | 'node-id'
  | 'join'
  | 'password'
  | 'password-file'
  | 'alert-webhook'
  | 'backup-to'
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
