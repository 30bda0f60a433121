/**
 * A node's view of itself and its cluster, as plain data: the body of `/status`, and the input of `/metrics`
 * and `holdfast status`. It is a point-in-time view from one node, which may be partitioned; its data on
 * other nodes is as old as their last message.
 */

import type { ErrorName } from '../../base/errors/error-catalogue.ts'
import { CLUSTER_VERSION_MIN } from '../../base/format-versions.ts'
import type { GroupId, NodeId, ReplicaId } from '../../base/ids.ts'
import type { LogIndex, Term } from '../../base/log-entry.ts'
import type { DurationSummary } from '../../base/recent-durations.ts'
import type { SearchKernel } from '../../env/nearest-index.ts'
import type { Address } from '../../env/network.ts'
import type { ForeignPeer } from '../../replica/transport/foreign-peers.ts'
import type { ReportedMove } from '../../state/cluster/catalog.ts'
import type { CopyRateStatus } from '../../state/cluster/copy-rate.ts'
import type { BackupStatus } from '../backup/service/backup-status.ts'
import type { Metric } from '../common/metrics-text.ts'
import type { Role } from '../common/roles.ts'
import type { Warmth } from '../common/warmth.ts'
import type { UpgradeStatus } from '../control/upgrade/upgrade-status.ts'
import type { BalanceStatus } from '../placement/balance/balance-status.ts'
import type { RebuildStatus } from '../placement/discovery/rebuild-record.ts'
import type { MoveProgress } from '../placement/moves/move-progress-tracker.ts'
import type { StorageState, StorageStatus } from '../upkeep/storage-status.ts'
import type { AlertStatus } from './alerts/alert-monitor.ts'
import type { ReplicaRecoveryStatus } from './recovery-progress.ts'
import type { ReplicaMoveStatus } from './replica-move-progress.ts'

export type PartHealth = {
  /** The name of the part, such as `disk`, `memory`, `log` or `group 1`. */
  readonly part: string
  readonly state: StorageState
  /** The error fields, which are null while the part is healthy. */
  readonly code: number | null
  readonly name: ErrorName | null
  readonly message: string | null
  readonly hint: string | null
}

export type DatedHealth = PartHealth & {
  /** ISO 8601, in UTC: when the part was first seen in this state. */
  readonly since: string
}

export interface NodeStatusSource {
  /** Synchronous and without I/O, so it is cheap enough to call once a second. */
  status(): NodeStatus
  /** All metrics of `/metrics`, including those of the process. */
  metrics(): readonly Metric[]
  health(): readonly DatedHealth[]
}

/** `unreachable`: this node has no connection to it. */
export type NodeState = 'starting' | 'serving' | 'draining' | 'degraded' | 'needs-operator' | 'unreachable'

export type NodeStatus = {
  readonly version: string
  readonly searchKernel: SearchKernel
  /** Absent without the option `procedures`. `hash` is null if the module is no longer loaded, and the log then has the cause. */
  readonly procedures?: { readonly hash: string | null; readonly count: number }
  readonly clusterId: string | null
  /** The reporting node, which is also listed in `nodes`. */
  readonly nodeId: NodeId
  readonly uptimeMs: number
  /** `log-level` is `debug`. */
  readonly logsDebug: boolean
  /** The 99th percentile of the event loop delay over the last minute. */
  readonly eventLoopDelayMs: number
  readonly nodes: readonly NodeSummary[]
  /** Members of other clusters that this node met recently. */
  readonly foreignPeers: readonly ForeignPeer[]
  /** The groups with a replica on this node. */
  readonly groups: readonly GroupStatus[]
  /** The other groups, which their own nodes report. */
  readonly groupsElsewhere: readonly GroupId[]
  /** Replicas assigned to this node that are not caught-up voters. */
  readonly unreadyReplicas: readonly UnreadyReplica[]
  /** The number of slot ranges and buckets that are migrating between groups. */
  readonly moves: number
  /** The moves of key slots in detail. */
  readonly migrations: readonly MigrationStatus[]
  /** The moves of buckets. Absent if there are none. */
  readonly bucketMigrations?: readonly MigrationStatus[]
  /** Incoming replicas of the groups that this node leads. */
  readonly replicaMoves: readonly ReplicaMoveStatus[]
  /** This node's recovering replicas, and those of the groups that it leads. */
  readonly recoveries: readonly ReplicaRecoveryStatus[]
  /** The limit on the copies that this node sends. */
  readonly copyRate: CopyRateStatus
  /** Human-readable descriptions of the nodes and groups that are joining or leaving. */
  readonly changes: readonly string[]
  /** Library calls that spanned groups in the last ten minutes; 0 unless the key slots are split. */
  readonly crossGroupCalls: number
  /** How far the clock was set back, until it is corrected or accepted. */
  readonly clockOffsetMs: number
  /** Counts only, because the HTTP port is unauthenticated. */
  readonly collections: { readonly total: number; readonly loaded: number }
  readonly storage: StorageStatus
  readonly clients: ClientStatus
  /** The alerts that fire on this node. Each node evaluates its own. */
  readonly alerts: readonly AlertStatus[]
  /** null: this node makes no backups. */
  readonly backup: BackupStatus | null
  readonly upgrade: UpgradeStatus
  readonly balancing: BalanceStatus
  /** Present while stale data that this node replaced is still in quarantine. */
  readonly rebuild?: RebuildStatus
}

/** Whether the status comes from a release before the previous one, and may therefore lack fields. Release 0.1 reports no `upgrade`. */
export function isFromOldRelease({ upgrade }: Partial<NodeStatus>): boolean {
  return (upgrade?.supported.max ?? 1) < CLUSTER_VERSION_MIN
}

export type UnreadyReplica = {
  readonly gid: GroupId
  readonly reason: string
  /** The replica was assigned after the node became ready, so it does not make the node unready. */
  readonly isIncoming: boolean
  /** The replica has fallen behind, but no other node is ready either, so it does not make the node unready. */
  readonly isLagShared?: true
}

/** Only the leader of the source group reports `progress`, once it has begun the move. */
export type MigrationStatus = ReportedMove & { readonly progress: MoveProgress | null }

export function allMigrations({ migrations, bucketMigrations = [] }: NodeStatus): readonly MigrationStatus[] {
  return [...migrations, ...bucketMigrations]
}

export type NodeSummary = {
  readonly id: NodeId
  /** null until the node has reported it. */
  readonly pid: number | null
  /** The node's peer address. */
  readonly address: Address
  readonly redis: Address | null
  /** The Milvus address. A node reports it only for itself. */
  readonly milvus?: Address | null
  readonly http: Address | null
  readonly roles: readonly Role[]
  readonly zone?: string
  /**
   * The node holds no data and never votes. This cannot be derived from `roles`, because an operator may set roles as mere
   * labels.
   */
  readonly isGatewayOnly?: true
  readonly state: NodeState
  /** Recent pings from the reporting node. Null for itself and for unreachable nodes. */
  readonly roundTrip: DurationSummary | null
  /** Only for an unreachable node: the address that the reporting node dials, and why it rejected the last answer. */
  readonly link?: { readonly address: Address; readonly rejection: string | null }
}

export type GroupStatus = {
  readonly gid: GroupId
  readonly term: Term
  /** null: this node currently knows no leader. */
  readonly leader: NodeId | null
  readonly replicas: readonly ReplicaStatus[]
  /** A membership change is uncommitted or in its joint phase. */
  readonly isChangingMembers?: true
  readonly commit: LogIndex
  /** Keys in the reporting replica; null for the control group, and while the count is not in memory. */
  readonly keys?: number | null
  /** Ranges with both ends included, ascending: `[0, 16383]` is every slot. */
  readonly slots: readonly (readonly [number, number])[]
  /** Bucket numbers, ascending. Absent if the group has never owned a bucket. */
  readonly buckets?: readonly number[]
  /** null: the report comes from another node. */
  readonly local: LocalReplicaStatus | null
}

export type ReplicaStatus = {
  readonly nodeId: NodeId
  readonly replicaId: ReplicaId
  readonly role: 'voter' | 'learner'
  /** The committed entries that the replica has not acknowledged. Null unless the leader reports it. */
  readonly lag: number | null
}

export type ReplicaRole = 'leader' | 'candidate' | 'follower' | 'learner'

export type LocalReplicaStatus = {
  readonly role: ReplicaRole
  readonly applied: LogIndex
  /** Committed and not yet applied here. */
  readonly applyLag: number
  /** The number of this group's entries in the WAL. */
  readonly logEntries: number
  /** The size of its engine, which approximates that of a Raft snapshot. */
  readonly stateBytes: number
  /** How long entries have waited while the commit index did not advance. */
  readonly commitStalledMs: number
  /** Absent for the control group. */
  readonly views?: Warmth
  readonly healthy: boolean
  /** Why the replica is unhealthy; null if it is healthy. */
  readonly reason: string | null
}

export type ClientStatus = {
  readonly connections: number
  /** The number of commands since the node started. */
  readonly commands: number
  readonly errors: number
  readonly refusedConnections: number
  readonly slowCallsPerMinute: number
}
