/**
 * What the connection-level commands may know about the server around them, and the few things
 * they may ask of it. `server` implements it; tests fake it. All calls are synchronous and cheap.
 */

import type { Access } from '../auth/access.ts'
import type { ByteString } from '../base/bytes.ts'
import type { StorageError } from '../base/errors/errors.ts'
import type { DatabaseCounts } from '../kv/key-counts.ts'
import type { ErrorReply, Reply } from '../kv/reply.ts'
import type { AclLog } from './acl/acl-log.ts'
import type { ClientPause, PauseMode } from './client-pause.ts'
import type { ClusterView } from './cluster-view.ts'
import type { CommandCatalog } from './command-catalog.ts'
import type { CommandStatistics } from './command-statistics.ts'
import type { DiagnosticsRequest } from './diagnostics-request.ts'
import type { RedisConfiguration } from './redis-configuration.ts'
import type { RedisSession } from './redis-session.ts'
import type { SubscriptionKind, Subscriptions } from './subscriptions.ts'

export interface ServerFacts {
  readonly commands: CommandCatalog
  readonly configuration: RedisConfiguration
  readonly identity: ServerIdentity
  readonly access: Access
  readonly aclLog: AclLog
  /** Counted by the connections themselves. */
  readonly counters: RedisCounters
  readonly statistics: CommandStatistics
  readonly clientPause: ClientPause
  readonly subscriptions: Subscriptions
  readonly pubsub: ClusterPubSub
  /** Bytes from a cryptographic source, in hexadecimal. */
  readonly secretHex: (bytes: number) => string
  wallMs(): number
  monotonicMs(): number
  role(): 'master' | 'replica'
  /** True until the node has recovered its state; clients wait for INFO's `loading:0`. */
  isLoading(): boolean
  /** By database, for the groups on this node. Null while a counter is not in memory. */
  keyspace(): readonly DatabaseCounts[] | null
  usedMemoryBytes(): number
  /** Of the whole process, as the operating system counts it; null where nobody knows. */
  residentMemoryBytes(): number | null
  /** The most it was whenever somebody asked. */
  peakMemoryBytes(): number
  connectedReplicas(): number
  /** Besides one: those that have every write that was answered, whatever happens. */
  certainReplicas(): number
  /** Commands of all connections wait for so long. */
  pauseClients(durationMs: number, mode: PauseMode): void
  unpauseClients(): void
  /** Every open connection, in order of id. */
  sessions(): Iterable<RedisSession>
  /** Closes that connection without waiting for its replies. It may be the caller's own. */
  closeSession(id: number): void
  /** Tries at once to end what keeps storage from writing; the worst that is left, or null. */
  resumeStorage(): Promise<StorageError | null>
  /** Reads everything stored here again; the worst that was found, or null. */
  scrubStorage(): Promise<StorageError | null>
  /** The lines of INFO's `# Holdfast` section: groups, leaders, storage health, in this order. */
  holdfastFacts(): readonly (readonly [name: string, value: string | number])[]
  /** Null until this node knows it. */
  cluster(): ClusterView | null
  readonly backups: BackupControl
  readonly placement: PlacementControl
  /** Stops the long scripts that run on this node. False if there are none. */
  readonly killScripts: () => boolean
  /** Replies with JSON or an error. */
  readonly upgrade: (action: UpgradeAction) => Promise<Reply>
  /** Replies with JSON or an error. */
  readonly diagnose: (request: DiagnosticsRequest) => Promise<Reply>
  /** Runs a subcommand of HOLDFAST.SNAPSHOT, whose arity has been checked. Replies with JSON or an error. */
  readonly snapshots: (subcommand: SnapshotSubcommand, args: readonly string[]) => Promise<Reply>
}

/** Pub/sub across the reachable nodes. No promise rejects. */
export interface ClusterPubSub {
  /** Resolves when the events of the groups on other nodes flow to this one. Null: they already do. */
  startListening(): Promise<void> | null
  /** The distinct subscribed names that match the glob. */
  names(kind: SubscriptionKind, glob: ByteString): Promise<readonly ByteString[]>
  counts(kind: SubscriptionKind, names: readonly ByteString[]): Promise<readonly number[]>
  /** Sends this node's `notify-keyspace-events` to the others. */
  shareNotificationFlags(): void
}

export type SnapshotSubcommand =
  | 'cancel'
  | 'create'
  | 'describe'
  | 'drop'
  | 'gc'
  | 'job'
  | 'jobs'
  | 'list'
  | 'pin'
  | 'restore'
  | 'restorebackup'
  | 'restoreurl'
  | 'unpin'

export type UpgradeAction = 'status' | 'hold' | 'release'

export type PlacementChange =
  | { readonly kind: 'move'; readonly first: number; readonly last: number; readonly to: number }
  | { readonly kind: 'rebalance' }
  | { readonly kind: 'pauseBalancing'; readonly isPaused: boolean }
  | { readonly kind: 'cancel'; readonly move: number }
  | { readonly kind: 'addGroup' }
  | { readonly kind: 'removeGroup'; readonly group: number }
  /** `isForced`: also where the groups then have fewer replicas than they should. */
  | { readonly kind: 'removeNode'; readonly nodeId: string; readonly isForced: boolean }
  /** Asked of the node that leads the group. */
  | { readonly kind: 'transferLeader'; readonly group: number; readonly nodeId: string }

/** Both answer JSON, or an error that says what is wrong. */
export interface PlacementControl {
  change(change: PlacementChange): Promise<Reply>
  /** Null: the present one. */
  show(configuration: number | null): Promise<Reply>
}

export interface BackupControl {
  /** The number of the attempt, or why none was begun. `url: null`: where the node puts them by itself. */
  begin(url: string | null, isFull: boolean): number | ErrorReply
  /** JSON. */
  status(): string
}

export type ServerIdentity = {
  readonly holdfastVersion: string
  readonly nodeId: string
  /** 40 hexadecimal digits, new at every start. */
  readonly runId: string
  readonly processId: number
  readonly redisPort: number
  readonly operatingSystem: string
  readonly startedAtMonotonicMs: number
}

export type RedisCounters = {
  connectionsReceived: number
  connectionsRejected: number
  commandsProcessed: number
  errorReplies: number
  slowSubscribersClosed: number
  inputBytes: number
  outputBytes: number
}

export function createRedisCounters(): RedisCounters {
  return {
    connectionsReceived: 0,
    connectionsRejected: 0,
    commandsProcessed: 0,
    errorReplies: 0,
    slowSubscribersClosed: 0,
    inputBytes: 0,
    outputBytes: 0,
  }
}
