/** Builds a node's status report on itself and its cluster (node-status.ts). */

import { CONTROL_GROUP, type NodeId, type ReplicaId } from '../../base/ids.ts'
import type { EngineUsage } from '../../env/engine-space.ts'
import type { SearchKernel } from '../../env/nearest-index.ts'
import type { Address } from '../../env/network.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'
import { groupEngineName } from '../../replica/lifecycle/open-group.ts'
import type { Transport } from '../../replica/transport/transport.ts'
import type { Catalog, NodeFacts, NodeRecord } from '../../state/cluster/catalog.ts'
import { type SlotMove, splitMoves } from '../../state/cluster/catalog.ts'
import type { CopyRateStatus } from '../../state/cluster/copy-rate.ts'
import { pendingChanges } from '../../state/cluster/pending-changes.ts'
import type { BackupStatus } from '../backup/service/backup-status.ts'
import type { Role } from '../common/roles.ts'
import type { Warmth } from '../common/warmth.ts'
import type { UpgradeStatus } from '../control/upgrade/upgrade-status.ts'
import type { BalanceStatus } from '../placement/balance/balance-status.ts'
import type { RebuildStatus } from '../placement/discovery/rebuild-record.ts'
import type { MoveProgress } from '../placement/moves/move-progress-tracker.ts'
import type { TableCounts } from '../tables/catalog/catalog-copy.ts'
import { countKeys } from '../upkeep/count-keys.ts'
import { type StorageSources, storageStatus } from '../upkeep/storage-status.ts'
import type { ModuleInfo } from '../views/procedure-module.ts'
import type { CommitProgress } from './commit-progress.ts'
import type {
  ClientStatus,
  GroupStatus,
  LocalReplicaStatus,
  NodeState,
  NodeStatus,
  NodeSummary,
  ReplicaStatus,
  UnreadyReplica,
} from './node-status.ts'
import type { RecoveryProgress } from './recovery-progress.ts'
import type { ReplicaMoveProgress } from './replica-move-progress.ts'

export type StatusSources = StorageSources & {
  readonly version: string
  readonly clusterId: string | null
  readonly nodeId: NodeId
  readonly self: ReplicaId
  /** This node's current addresses; null before its ports are open. */
  readonly facts: NodeFacts | null
  readonly roles: readonly Role[]
  readonly uptimeMs: number
  readonly logsDebug: boolean
  readonly eventLoopDelayMs: number
  readonly searchKernel: SearchKernel
  readonly procedureModule: ModuleInfo | undefined
  readonly state: NodeState
  readonly unreadyReplicas: readonly UnreadyReplica[]
  readonly catalog: Catalog | null
  readonly tables: TableCounts
  readonly milvusAddress: Address | null
  readonly transport: Transport
  /** By engine name; absent before the first measurement. */
  readonly engines: ReadonlyMap<string, EngineUsage> | undefined
  readonly crossGroupCalls: number
  readonly clockOffsetMs: number
  readonly commits: CommitProgress
  readonly replicaMoves: ReplicaMoveProgress
  readonly recoveries: RecoveryProgress
  readonly copyRate: CopyRateStatus
  readonly progressOf: (move: number) => MoveProgress | null
  readonly warmthOf: (group: AnyGroup) => Warmth
  readonly clients: ClientStatus
  readonly alerts: NodeStatus['alerts']
  readonly backup: BackupStatus | null
  readonly upgrade: UpgradeStatus
  readonly balancing: BalanceStatus
  readonly rebuild: RebuildStatus | null
}

export function buildStatus(sources: StatusSources): NodeStatus {
  const { version, clusterId, nodeId, uptimeMs, catalog, groups, tables, procedureModule } = sources
  const { recoveries, progressing } = sources.recoveries.sample([...groups.values()], catalog)
  return {
    version,
    clusterId,
    nodeId,
    uptimeMs,
    logsDebug: sources.logsDebug,
    eventLoopDelayMs: sources.eventLoopDelayMs,
    searchKernel: sources.searchKernel,
    ...(procedureModule && {
      procedures: { hash: procedureModule.hash, count: procedureModule.procedures.length },
    }),
    nodes: (catalog?.nodes ?? []).map((node) => summary(node, sources)),
    foreignPeers: sources.transport.foreignPeers,
    groups: [...groups.values()]
      .sort((left, right) => left.id - right.id)
      .map((group) => groupStatus(group, sources)),
    groupsElsewhere: (catalog?.groups ?? []).map(({ group }) => group).filter((id) => !groups.has(id)),
    unreadyReplicas: sources.unreadyReplicas,
    moves: catalog?.moves.length ?? 0,
    ...migrationsOf(catalog?.moves ?? [], sources),
    replicaMoves: catalog === null ? [] : sources.replicaMoves.sample(groups.values(), catalog),
    recoveries,
    copyRate: sources.copyRate,
    changes: catalog === null ? [] : pendingChanges(catalog),
    clockOffsetMs: sources.clockOffsetMs,
    crossGroupCalls: sources.crossGroupCalls,
    collections: tables,
    storage: storageStatus(sources, progressing),
    clients: sources.clients,
    alerts: sources.alerts,
    backup: sources.backup,
    upgrade: sources.upgrade,
    balancing: sources.balancing,
    ...(sources.rebuild !== null && { rebuild: sources.rebuild }),
  }
}

function summary(node: NodeRecord, sources: StatusSources): NodeSummary {
  const isSelf = node.replicaId === sources.self
  const state = isSelf
    ? sources.state
    : sources.transport.isConnected(node.replicaId)
      ? 'serving'
      : 'unreachable'
  // Prefer this node's own current addresses, because the catalog can record an address change only with a quorum.
  const { peer, redis, http } = (isSelf ? sources.facts : null) ?? node
  const link = sources.transport.links.find((one) => one.peer === node.replicaId)
  return {
    id: node.nodeId,
    pid: node.processId,
    address: peer,
    redis,
    milvus: isSelf ? sources.milvusAddress : null,
    http,
    roles:
      node.isGatewayOnly === true ? ['gateway'] : isSelf ? sources.roles : ['control', 'data', 'gateway'],
    ...(node.zone === undefined ? {} : { zone: node.zone }),
    ...(node.isGatewayOnly === true ? { isGatewayOnly: true } : {}),
    state,
    roundTrip: sources.transport.roundTrip(node.replicaId),
    ...(link?.isUp === false && { link: { address: link.address, rejection: link.rejection } }),
  }
}

function migrationsOf(
  moves: readonly SlotMove[],
  { progressOf }: StatusSources,
): Pick<NodeStatus, 'migrations' | 'bucketMigrations'> {
  const { ofKeys, ofBuckets } = splitMoves(moves)
  const describe = (move: SlotMove) => ({ ...move, progress: progressOf(move.number) })
  return {
    migrations: ofKeys.map(describe),
    ...(ofBuckets.length > 0 && { bucketMigrations: ofBuckets.map(describe) }),
  }
}

function groupStatus(group: AnyGroup, sources: StatusSources): GroupStatus {
  const { catalog } = sources
  const status = group.raft.status()
  const nameOf = (replica: ReplicaId): NodeId =>
    catalog?.nodes.find((node) => node.replicaId === replica)?.nodeId ?? (`replica-${replica}` as NodeId)
  const replica = (id: ReplicaId, role: 'voter' | 'learner'): ReplicaStatus => {
    const match = status.progress?.get(id)?.match
    return {
      nodeId: nameOf(id),
      replicaId: id,
      role,
      lag: match === undefined ? null : Math.max(0, status.commit - match),
    }
  }
  const { voters, votersOutgoing, learners } = status.membership
  const { slots = [], buckets } = catalog?.groups.find((record) => record.group === group.id) ?? {}
  return {
    gid: group.id,
    term: status.term,
    leader: status.leader === null ? null : nameOf(status.leader),
    replicas: [...voters.map((id) => replica(id, 'voter')), ...learners.map((id) => replica(id, 'learner'))],
    ...(status.membershipPending || votersOutgoing.length > 0 ? { isChangingMembers: true } : {}),
    commit: status.commit,
    keys: group.id === CONTROL_GROUP ? null : countKeys([group]),
    slots: group.id === CONTROL_GROUP ? [] : slots,
    ...(buckets && { buckets }),
    local: localStatus(group, sources),
  }
}

function localStatus(group: AnyGroup, { commits, engines, warmthOf }: StatusSources): LocalReplicaStatus {
  const status = group.raft.status()
  const isLearner = status.membership.learners.includes(status.id)
  const role = status.role === 'preCandidate' ? 'candidate' : status.role
  return {
    role: isLearner ? 'learner' : role,
    applied: status.applied,
    applyLag: Math.max(0, status.commit - status.applied),
    logEntries: Math.max(0, status.lastIndex - status.firstIndex + 1),
    stateBytes: engines?.get(groupEngineName(group.id))?.dataBytes ?? 0,
    commitStalledMs: commits.stalledMs(group.id, status, group.receiver.incoming?.isIdle === false),
    ...(group.id !== CONTROL_GROUP && { views: warmthOf(group) }),
    healthy: group.health.kind === 'healthy',
    reason: group.health.kind === 'healthy' ? null : group.health.reason,
  }
}
