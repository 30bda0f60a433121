/**
 * The interface from connection-level commands to the surrounding server. `server` implements it, and tests
 * fake it. All calls are synchronous and cheap.
 */

import type { ByteString } from '../base/bytes.ts'
import type { StorageError } from '../base/errors/errors.ts'
import type { FenceNotice } from '../base/node-fence.ts'
import type { Access } from '../state/auth/access.ts'
import type { DatabaseCounts } from '../state/keys/keyspace/key-counts.ts'
import type { ErrorReply, Reply } from '../state/keys/reply.ts'
import type { AclLog } from './acl/acl-log.ts'
import type { ClientPause, PauseMode } from './client-pause.ts'
import type { ClusterView } from './cluster-view.ts'
import type { CommandCatalog } from './command-catalog.ts'
import type { CommandStatistics } from './monitoring/command-statistics.ts'
import type { DiagnosticsRequest } from './monitoring/diagnostics-request.ts'
import type { Monitors } from './monitoring/monitors.ts'
import type { RedisConfiguration } from './redis-configuration.ts'
import type { RedisSession } from './redis-session.ts'
import type { Receivers, SubscriptionKind, Subscriptions } from './subscriptions.ts'
import type { TrackingTable } from './tracking/tracking-table.ts'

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
  readonly tracking: TrackingTable
  readonly monitors: Monitors
  /** Bytes from a cryptographic source, in hexadecimal. */
  readonly secretHex: (bytes: number) => string
  wallMs(): number
  monotonicMs(): number
  role(): 'master' | 'replica'
  /** True until the node has recovered its state; clients wait for INFO's `loading:0`. */
  isLoading(): boolean
  /** The key counts by database, for the groups on this node. Null while a counter is not in memory. */
  keyspace(): readonly DatabaseCounts[] | null
  usedMemoryBytes(): number
  /** The resident set size of the process; null if it is unavailable. */
  residentMemoryBytes(): number | null
  /** The CPU time of the process; null if it is unavailable. */
  cpuMicroseconds(): { readonly user: number; readonly system: number } | null
  /** The highest value sampled so far. */
  peakMemoryBytes(): number
  connectedReplicas(): number
  /** The number of replicas that are guaranteed to have every acknowledged write: the size of a majority, minus one. */
  certainReplicas(): number
  /** Pauses the commands of all connections for this duration. */
  pauseClients(durationMs: number, mode: PauseMode): void
  unpauseClients(): void
  /** Every open connection, in order of id. */
  sessions(): Iterable<RedisSession>
  /** Closes that connection without waiting for its replies. It may be the caller's own. */
  closeSession(id: number): void
  /** Retries failed storage immediately. Resolves with the worst remaining error, or null. */
  resumeStorage(): Promise<StorageError | null>
  /** Scrubs all data of this node. Resolves with the worst error found, or null. */
  scrubStorage(): Promise<StorageError | null>
  /** The lines of INFO's `# Holdfast` section: groups, leaders, storage health, in this order. */
  holdfastFacts(): readonly (readonly [name: string, value: string | number])[]
  /** Null until this node knows the cluster's layout. */
  cluster(): ClusterView | null
  readonly backups: BackupControl
  readonly placement: PlacementControl
  readonly recovery: RecoveryControl
  /** Null until this node is a member of a cluster. It is the same object until the fence changes. */
  fenceNotice(): FenceNotice | null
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
  /** Resolves once this node receives the events of the groups on other nodes. Returns null if it already does. */
  startListening(): Promise<void> | null
  /** The distinct subscribed names that match the glob. */
  names(kind: SubscriptionKind, glob: ByteString): Promise<readonly ByteString[]>
  counts(kind: SubscriptionKind, names: readonly ByteString[]): Promise<readonly number[]>
  readonly receivers: Receivers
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

export type RecoverRequest = {
  readonly lostNodes: readonly string[]
  /** Allows the restore of groups without a survivor. A null `url` means the node's `backup-to`. */
  readonly fromBackup: { readonly url: string | null } | null
  /** The tables that are recovered although they disagree with the catalog, as the plan names them. */
  readonly acceptedTables: readonly string[]
}

/** Each method replies with JSON, OK or an error. */
export type RecoveryControl = {
  plan(request: RecoverRequest): Promise<Reply>
  start(clusterId: string, request: RecoverRequest): Reply
  status(): Reply
}

export type UpgradeAction = 'status' | 'hold' | 'release'

export type PlacementChange =
  /** `isForced`: moves key slots even if they are pinned. */
  | {
      readonly kind: 'move'
      readonly first: number
      readonly last: number
      readonly to: number
      readonly isForced?: boolean
    }
  | { readonly kind: 'rebalance'; readonly isForced?: boolean; readonly keepsKeySlots?: true }
  | { readonly kind: 'unpin' }
  | { readonly kind: 'acceptClock' }
  | { readonly kind: 'pauseBalancing'; readonly isPaused: boolean }
  /** `rate` is in bytes per second. Null returns every node to its own option. */
  | { readonly kind: 'setCopyRate'; readonly rate: number | 'unlimited' | null }
  | { readonly kind: 'moveBuckets'; readonly first: number; readonly last: number; readonly to: number }
  | { readonly kind: 'cancel'; readonly move: number }
  | { readonly kind: 'addGroup' }
  | { readonly kind: 'removeGroup'; readonly group: number; readonly isForced?: boolean }
  /** `isForced`: removes the node even if that leaves groups under-replicated. */
  | { readonly kind: 'removeNode'; readonly nodeId: string; readonly isForced: boolean }
  /** Must be sent to the node that leads the group. */
  | { readonly kind: 'transferLeader'; readonly group: number; readonly nodeId: string }

/** Both methods reply with JSON or an error. */
export interface PlacementControl {
  change(change: PlacementChange): Promise<Reply>
  /** Shows the placement configuration with this number, or the current one if `configuration` is null. */
  show(configuration: number | null): Promise<Reply>
}

export interface BackupControl {
  /** Returns the attempt number, or why no backup was started. `url: null`: the node's configured destination. */
  begin(url: string | null, isFull: boolean): number | ErrorReply
  /** The backup status, as JSON. */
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
  /** The number of keys that have expired on this node's replicas. */
  expiredKeys: number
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
    expiredKeys: 0,
    inputBytes: 0,
    outputBytes: 0,
  }
}
