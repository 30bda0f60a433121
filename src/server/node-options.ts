/**
 * The face of a node: what it is started with, and what whoever started it may do with it.
 *
 * The command (`cli`) builds these from flags, environment and file; the simulator builds them by
 * hand. Everything is already validated: a node asserts, it does not explain options. `startNode` of
 * `server/node.ts` resolves when the node serves, and rejects with a `StorageError` that says why it can not.
 */

import type { Access } from '../auth/access.ts'
import type { NodeId } from '../base/ids.ts'
import type { DashboardState } from '../dashboard/state.ts'
import type { Clock } from '../env/clock.ts'
import type { Disk } from '../env/disk.ts'
import type { EngineStore } from '../env/engine.ts'
import type { EngineSpace } from '../env/engine-space.ts'
import type { HttpClient } from '../env/http.ts'
import type { Keepalive } from '../env/keepalive.ts'
import type { Logger } from '../env/logger.ts'
import type { LuaRuntime } from '../env/lua.ts'
import type { Address, Network } from '../env/network.ts'
import type { PasswordHasher } from '../env/password-hasher.ts'
import type { Random } from '../env/random.ts'
import type { DiagnosticsRequest } from '../redis/diagnostics-request.ts'
import type { MakeRaft } from '../replica/group-factory.ts'
import type { GroupOptions } from '../replica/group-options.ts'
import type { AlertThresholds } from './alerts/alert-thresholds.ts'
import type { BackupOptions, BackupWorld } from './backup/backup-options.ts'
import type { BalanceOptions } from './balance/balance-options.ts'
import type { EraftServices } from './eraft/eraft-services.ts'
import type { Machines } from './machines.ts'
import type { Measurements } from './monitoring/measurements.ts'
import type { Metric } from './monitoring/metrics-text.ts'
import type { NodeStatusSource } from './monitoring/node-status.ts'
import type { KeySession } from './redis/redis-service.ts'
import type { Role } from './roles.ts'
import type { RetryPolicy } from './routing/retry-policy.ts'
import type { CollectionViews } from './vector/collections/collection-views.ts'
import type { SnapshotApi } from './vector/collections/snapshots/snapshot-api.ts'
import type { SnapshotOptions } from './vector/collections/snapshots/snapshot-options.ts'
import type { MilvusService } from './vector/milvus/milvus-service.ts'

/** Everything a node needs of the world. Two nodes share nothing of it but the network. */
export type World = {
  readonly clock: Clock
  readonly random: Random
  readonly disk: Disk
  readonly network: Network
  /** Between the nodes. Absent: as everywhere. */
  readonly peerNetwork?: Network
  /** Absent: peers hear nothing from this node while its event loop is busy. */
  readonly keepalive?: Keepalive
  readonly engines: EngineStore
  /** Absent when the engines use no disk space. */
  readonly engineSpace?: EngineSpace
  /** Told after each measurement how much of the space budget is left for index files. */
  readonly onDiskAvailable?: (bytes: number) => void
  readonly logger: Logger
  readonly passwordHasher: PasswordHasher
  /** For the alert webhook; absent: the node sends no requests. */
  readonly http?: HttpClient
  /** Whoever made this world has counted and timed in it already; its logger counts errors. */
  readonly measurements?: Measurements
  /** Absent: this node makes no backups. */
  readonly backups?: BackupWorld
  /** Where rows of collections are kept and searched; absent: in the thread of the node. */
  readonly views?: CollectionViews
  /** Absent: scripts fail when this node leads. */
  readonly lua?: LuaRuntime
  /** For the simulator: see replica/group-factory.ts. */
  readonly makeRaft?: MakeRaft
  /** For the simulator: the machines of another release. */
  readonly makeMachines?: (maxValueBytes: number, v1MaxValueBytes: () => number) => Machines
}

export type NodeOptions = {
  /** null: the one in the data directory, or a new one at the first start. */
  readonly nodeId: NodeId | null
  /** Every listener binds here. */
  readonly host: string
  /** The host other nodes and clients are told to use; differs from `host` behind NAT or when that is 0.0.0.0. */
  readonly advertiseHost: string
  /** 0: any free port. */
  readonly redisPort: number
  readonly peerPort: number
  /** Where the caller already answers HTTP, so that peers can be told; null: nowhere. */
  readonly httpAddress: Address | null
  /** Where the caller already answers eRaft's clients, by `RunningNode.eraft`; absent: nowhere. */
  readonly eraftAddress?: Address
  /** Reported in the status; absent if the node has no Milvus listener. */
  readonly milvusAddress?: Address
  /** What INFO and CONFIG GET say of the machine; absent: nothing. */
  readonly operatingSystem?: string
  readonly dataDirectory?: string
  /** Shown in the status, so that an operator finds the process. */
  readonly processId: number
  /** Memory that the process occupies; absent: INFO does not tell. */
  readonly residentMemoryBytes?: () => number
  /** Readings of the process for metrics and alerts; absent: there are none. */
  readonly processMetrics?: () => readonly Metric[]
  /** Where alerts are told by HTTP; absent or null: nowhere. */
  readonly alertWebhook?: string | null
  /** Profiles the process or reports on it; the result is plain data. Absent in the simulator. */
  readonly diagnose?: (request: DiagnosticsRequest) => Promise<unknown>
  /** Reported in the status, so that `doctor` can warn about it. */
  readonly logsDebug?: boolean
  /** Overrides of the alert rules' default thresholds. */
  readonly alertThresholds?: AlertThresholds
  /** Peer addresses of the cluster to join at the first start; empty: create a cluster, or go on with the one on disk. */
  readonly join: readonly Address[]
  /** Instead of `join`: peer addresses that all nodes share. An empty node joins them, unless all are empty. */
  readonly members?: readonly Address[]
  /** How long an empty node listens for former peers before it bootstraps; absent: not at all. */
  readonly formerPeerWaitMs?: number
  /** Used instead of a random ID at the first start when `nodeId` is null. */
  readonly defaultNodeId?: NodeId
  /** The node has no peer listener, so it refuses the data directory of a cluster member. */
  readonly isStandalone?: boolean
  /** False for an embedded node that only its host application can call. Default: true. */
  readonly hasClientPorts?: boolean
  /** The only member of a cluster fails on corruption that it cannot repair, instead of serving what is left. */
  readonly failsOnCorruption?: boolean
  readonly roles: readonly Role[]
  /** The failure domain of this node; absent or null: none. */
  readonly zone?: string | null
  /** Join as a node that holds no replicas of data groups and never votes. */
  readonly isGatewayOnly?: boolean
  /** Absent: replicas move only when an operator removes a node, and each node balances the leaders of its own groups. */
  readonly balance?: BalanceOptions
  /** Absent: the defaults. */
  readonly retryPolicy?: RetryPolicy
  /** The log size at which a group compacts its log; absent or null: derived from `maxMemoryBytes`. */
  readonly snapshotThresholdBytes?: number | null
  /** Among which the slots of a new cluster are shared; of no meaning later. */
  readonly dataGroups: number
  /** The password of the built-in users; null: clients need not authenticate. */
  readonly password: string | null
  readonly heartbeatMs: number
  /** A follower campaigns after this long, or up to twice as long, without its leader. */
  readonly electionTimeoutMs: number
  /** Largest value of a key, and largest argument of a command. */
  readonly maxValueBytes: number
  /** Overrides the recorded limit for version-1 WAL entries (upgrade/v1-value-limit.ts). */
  readonly v1MaxValueBytes?: number | null
  /** The cluster version does not rise above this while this node is a member. Absent or null: no hold. */
  readonly holdClusterVersion?: number | null
  /** Ceiling of caches and of writes that are not yet in the engine. */
  readonly maxMemoryBytes: number
  /** What the process may still take; absent: nobody watches it. */
  readonly availableMemoryBytes?: () => number
  /** With less of it what makes data grow is refused. */
  readonly minFreeMemoryBytes?: number
  /** With less room on the disk what makes data grow is refused. */
  readonly minFreeBytes: number
  /** Attempts to heal storage are at most so far apart, and at most so many (0: no limit) before an operator is needed. */
  readonly resumeIntervalMs: number
  readonly resumeAttemptsMax: number
  /** Everything stored is read again so often, and so fast. */
  readonly scrubIntervalMs: number
  readonly scrubBytesPerSecond: number
  /** Client connections beyond this are refused with an error. */
  readonly maxConnections: number
  /** The initial value of Redis' `notify-keyspace-events`. */
  readonly notifyKeyspaceEvents?: string
  /** Size of one file of the log; whole sectors of 512 bytes. Absent: the default of base/limits.ts. */
  readonly logSegmentBytes?: number
  /** Absent: none are made unasked, and none are encrypted. */
  readonly backup?: BackupOptions
  readonly snapshots?: Partial<SnapshotOptions>
  /** Instead of what follows from the options above: small limits, to reach them often. */
  readonly groupOptions?: Partial<GroupOptions>
  /** How long `stop` hands over leadership and drains before it closes what is left. */
  readonly drainTimeoutMs: number
}

/** Where a running node listens: real ports, never 0. */
export type NodeEndpoints = {
  readonly redis: Address
  readonly peer: Address
}

export interface RunningNode extends NodeStatusSource {
  readonly nodeId: NodeId
  readonly endpoints: NodeEndpoints
  readonly access: Access
  readonly eraft: EraftServices
  readonly milvus: MilvusService
  readonly snapshots: SnapshotApi
  readonly dashboard: { state(): Promise<DashboardState> }
  openKeySession(): KeySession
  /**
   * Hands over leadership, answers what is in flight, flushes, closes. Never takes much longer
   * than `drainTimeoutMs`; a second call waits for the first.
   */
  stop(): Promise<void>
  /** Resolves with the reason if the node cannot go on; the caller then ends the process. Otherwise never settles. */
  readonly failed: Promise<Error>
}
