/**
 * The control group's state machine, which holds the cluster's membership and slot assignment.
 *
 * It is pure and deterministic, as base/machine.ts requires. The catalog is a single metadata record that is
 * read and written whole, since a cluster changes rarely.
 */

import type { ByteWriter } from '../../base/byte-writer.ts'
import { type ByteString, utf8ToBytes } from '../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import { CLUSTER_VERSION_MAX } from '../../base/format-versions.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { readJson } from '../../base/json/read-json.ts'
import { toWideJson } from '../../base/json/wide-json.ts'
import type { Done, Machine, MachineView, Need } from '../../base/machine.ts'
import { META_PARTITION, META_PREFIX } from '../../base/machine.ts'
import { unreachable } from '../../base/unreachable.ts'
import {
  type Catalog,
  type CopyRate,
  type Decision,
  decodeCatalog,
  encodeCatalog,
  type GroupRecord,
  type NodeFacts,
} from './catalog.ts'
import { setCopyRate } from './copy-rate.ts'
import { addGroup, endGroup, groupBootstrapped, groupMade, removeGroup } from './groups.ts'
import { pinReason, recordCrossSlotCall, unlessPinned } from './key-slots.ts'
import { announce, found, join, leaveGroup, rebootstrap, removeNode, versionRefusal } from './members.ts'
import { assignBuckets, cancelMove, endMove, moveBuckets, moveSlots, rebalance } from './placement.ts'
import { type Recovery, recover } from './quorum-recovery.ts'
import {
  moveReplica,
  pauseBalancing,
  type ReplicaMove,
  replicaDeleted,
  replicaRemoved,
} from './replica-moves.ts'

export const CATALOG_KEY = `${META_PREFIX}catalog`
const NOT_BOOTSTRAPPED = 'the cluster is not bootstrapped yet'

/** `reachable` lists the nodes that the proposer knows to be alive, in order of preference. */
export type ClusterCommand =
  /**
   * The cluster's first entry. The bootstrap node becomes replica 1, and `groups` (ascending) share the
   * slots.
   */
  | {
      readonly kind: 'bootstrap'
      readonly clusterId: string
      readonly node: NodeFacts
      readonly groups: readonly GroupId[]
    }
  /**
   * Adds the node. A repeat with the same join token changes nothing. A new token under a known name replaces
   * the old member, whose token is rejected from then on.
   */
  | { readonly kind: 'join'; readonly node: NodeFacts; readonly reachable: readonly ReplicaId[] }
  /** A member restarted, possibly with new addresses. */
  | { readonly kind: 'announce'; readonly replicaId: ReplicaId; readonly node: NodeFacts }
  /**
   * Forces a new cluster after the majority is permanently lost: `replicaId` keeps its groups under a new
   * cluster ID, and all other nodes are dropped.
   */
  | {
      readonly kind: 'refound'
      readonly clusterId: string
      readonly replicaId: ReplicaId
      readonly groups: readonly GroupId[]
    }
  /** Removes the lost nodes of a cluster in which some groups have lost their quorum. */
  | ({ readonly kind: 'recover' } & Recovery)
  /**
   * Removes the node from all groups and then from the cluster. `isForced` allows leaving groups
   * under-replicated.
   */
  | {
      readonly kind: 'removeNode'
      readonly nodeId: string
      readonly isForced: boolean
      readonly reachable: readonly ReplicaId[]
    }
  /** A group's leader reports that a node being removed no longer votes in that group. */
  | { readonly kind: 'leaveGroup'; readonly replicaId: ReplicaId; readonly group: GroupId }
  /**
   * Adds a data group. `request` is a unique non-zero ID. `number` is the group's ID, by default the next
   * free one.
   */
  | {
      readonly kind: 'addGroup'
      readonly reachable: readonly ReplicaId[]
      readonly request: number
      readonly number?: number
    }
  /**
   * The bootstrap node reports that it has created the group; then its leader reports that all replicas have
   * joined.
   */
  | { readonly kind: 'groupMade'; readonly group: GroupId }
  | { readonly kind: 'groupFounded'; readonly group: GroupId }
  | { readonly kind: 'removeGroup'; readonly group: GroupId; readonly isForced?: boolean }
  /**
   * A group's leader reports that it has handed over all its data, and that no request can still be routed to
   * it.
   */
  | { readonly kind: 'endGroup'; readonly group: GroupId }
  /** Moves slots to another group. `rebalance` moves the fewest slots that give all groups equal shares. */
  | {
      readonly kind: 'moveSlots'
      readonly first: number
      readonly last: number
      readonly to: GroupId
      readonly isForced?: boolean
    }
  | { readonly kind: 'rebalance'; readonly isForced?: boolean; readonly keepsKeySlots?: true }
  /** `first` and `last` are bucket numbers. */
  | { readonly kind: 'moveBuckets'; readonly first: number; readonly last: number; readonly to: GroupId }
  /** Gives the buckets their first owners. It runs within the entry that creates a sharded table. */
  | { readonly kind: 'assignBuckets' }
  | { readonly kind: 'cancelMove'; readonly move: number }
  /** The source group reports that the slots were handed over or, if not `isDone`, that it keeps them. */
  | { readonly kind: 'endMove'; readonly move: number; readonly isDone: boolean }
  /** Starts a replica move (replica-moves.ts). The next two commands report its progress. */
  | ({ readonly kind: 'moveReplica'; readonly move: number } & ReplicaMove)
  | {
      readonly kind: 'replicaRemoved'
      readonly group: GroupId
      readonly move: number
      readonly voters: readonly ReplicaId[]
    }
  | { readonly kind: 'replicaDeleted'; readonly group: GroupId; readonly move: number }
  | { readonly kind: 'pauseBalancing'; readonly isPaused: boolean }
  | { readonly kind: 'setCopyRate'; readonly rate: CopyRate | null }
  /** Pins the key slots, so that a command moves them only if it `isForced`. Null unpins them. */
  | { readonly kind: 'recordCrossSlotCall'; readonly example: string | null }
  /** Stores the clock offset as of the logical time `timeMs`. `isAccepted` makes the offset permanent. */
  | {
      readonly kind: 'recordClock'
      readonly offsetMs: number
      readonly timeMs: number
      readonly isAccepted: boolean
    }
  | { readonly kind: 'read' }
  /** A read-only query for an earlier slot assignment, by its number. */
  | { readonly kind: 'readConfiguration'; readonly configuration: number }

/** One assignment of slots to groups. */
export type Configuration = {
  readonly configuration: number
  readonly groups: readonly Pick<GroupRecord, 'group' | 'slots' | 'buckets'>[]
}

export type ClusterReply =
  | { readonly kind: 'catalog'; readonly catalog: Catalog }
  | { readonly kind: 'joined'; readonly replicaId: ReplicaId; readonly catalog: Catalog }
  | { readonly kind: 'configuration'; readonly configuration: Configuration }
  /** `mayPass` means that a later retry can succeed. */
  | { readonly kind: 'refused'; readonly reason: string; readonly mayPass?: boolean }

export function createClusterMachine(): Machine<ClusterCommand, ClusterReply> {
  return {
    version: CLUSTER_VERSION_MAX,
    partitionOf: () => META_PARTITION,
    encode: (command, writer) => writeJson(writer, command),
    // Commands in the logs of earlier builds have no `reachable` field.
    decode: (reader) => ({ reachable: [], ...(readJson(reader) as object) }) as unknown as ClusterCommand,
    execute: (view, command, { machineVersion }) => {
      const refusal = command.kind === 'join' ? versionRefusal(command.node, machineVersion) : null
      if (refusal !== null) return refuse(refusal)
      const stored = view.get(CATALOG_KEY)
      return stored === undefined
        ? NEED_CATALOG
        : change(stored === null ? null : decodeCatalog(stored), atVersion(command, machineVersion))
    },
    query: (view, command) =>
      command.kind === 'readConfiguration' ? answerConfiguration(view, command.configuration) : answer(view),
  }
}

/**
 * Removes a node's zone and role from the command below `FEATURE_VERSIONS.balancing`. Replicas of older releases ignore these fields,
 * and all replicas must behave alike.
 */
function atVersion(command: ClusterCommand, machineVersion: number): ClusterCommand {
  if (machineVersion >= FEATURE_VERSIONS.balancing || !('node' in command)) return command
  const { zone: _zone, isGatewayOnly: _role, ...node } = command.node
  return { ...command, node }
}

export function writeJson(writer: ByteWriter, value: unknown): void {
  writer.byteString(utf8ToBytes(toWideJson(value)))
}

const NEED_CATALOG: Need = { kind: 'need', keys: [CATALOG_KEY], ranges: [] }

function answer(view: MachineView): Done<ClusterReply> | Need {
  const stored = view.get(CATALOG_KEY)
  if (stored === undefined) return NEED_CATALOG
  if (stored === null) return refuse(NOT_BOOTSTRAPPED)
  return reply({ kind: 'catalog', catalog: decodeCatalog(stored) })
}

function answerConfiguration(view: MachineView, number: number): Done<ClusterReply> | Need {
  if (!Number.isSafeInteger(number) || number < 1)
    return refuse(`there is no configuration ${number}: the first is 1`)
  const key = configurationKey(number)
  const stored = view.get(key)
  if (stored === undefined) return { kind: 'need', keys: [key], ranges: [] }
  if (stored === null) return refuse(`there is no configuration ${number} yet`)
  return reply({ kind: 'configuration', configuration: JSON.parse(stored) as Configuration })
}

function configurationKey(number: number): ByteString {
  return `${META_PREFIX}configuration ${String(number).padStart(16, '0')}`
}

function change(catalog: Catalog | null, command: ClusterCommand): Done<ClusterReply> {
  switch (command.kind) {
    case 'bootstrap':
      return catalog === null
        ? write(found(command.clusterId, command.node, command.groups))
        : refuse('the cluster is already bootstrapped')
    case 'join': {
      if (catalog === null) return refuse(NOT_BOOTSTRAPPED)
      const joined = join(catalog, command.node, command.reachable)
      if ('refusal' in joined)
        return reply({ kind: 'refused', reason: joined.refusal, mayPass: joined.mayPass })
      const done = joined.catalog === catalog ? reply({ kind: 'catalog', catalog }) : write(joined.catalog)
      return { ...done, reply: { kind: 'joined', ...joined } }
    }
    case 'read':
    case 'readConfiguration':
      return catalog === null ? refuse(NOT_BOOTSTRAPPED) : reply({ kind: 'catalog', catalog })
    default: {
      if (catalog === null) return refuse(NOT_BOOTSTRAPPED)
      const decision = decide(catalog, command)
      if ('refusal' in decision) return refuse(decision.refusal)
      return decision.catalog === catalog ? reply({ kind: 'catalog', catalog }) : write(decision.catalog)
    }
  }
}

type Change = Exclude<ClusterCommand, { readonly kind: 'bootstrap' | 'join' | 'read' | 'readConfiguration' }>

function decide(catalog: Catalog, command: Change): Decision {
  switch (command.kind) {
    case 'announce':
      return announce(catalog, command.replicaId, command.node)
    case 'refound':
      return { catalog: rebootstrap(catalog, command) }
    case 'recover':
      return { catalog: recover(catalog, command) }
    case 'removeNode':
      return removeNode(catalog, command.nodeId, command.isForced, command.reachable)
    case 'leaveGroup':
      return { catalog: leaveGroup(catalog, command.replicaId, command.group) }
    case 'addGroup':
      return addGroup(catalog, command.reachable, command.request, command.number)
    case 'groupMade':
      return { catalog: groupMade(catalog, command.group) }
    case 'groupFounded':
      return { catalog: groupBootstrapped(catalog, command.group) }
    case 'removeGroup':
      return unlessPinned(catalog, removeGroup(catalog, command.group), command.isForced)
    case 'endGroup':
      return { catalog: endGroup(catalog, command.group) }
    case 'moveSlots':
      return unlessPinned(
        catalog,
        moveSlots(catalog, command.first, command.last, command.to),
        command.isForced,
      )
    case 'rebalance':
      return rebalance(
        catalog,
        command.keepsKeySlots ?? (command.isForced !== true && pinReason(catalog) !== null),
      )
    case 'moveBuckets':
      return moveBuckets(catalog, command.first, command.last, command.to)
    case 'assignBuckets':
      return { catalog: assignBuckets(catalog) }
    case 'cancelMove':
      return cancelMove(catalog, command.move)
    case 'endMove':
      return { catalog: endMove(catalog, command.move, command.isDone) }
    case 'moveReplica':
      return moveReplica(catalog, command.move, command)
    case 'replicaRemoved':
      return { catalog: replicaRemoved(catalog, command.group, command.move, command.voters) }
    case 'replicaDeleted':
      return { catalog: replicaDeleted(catalog, command.group, command.move) }
    case 'recordCrossSlotCall':
      return { catalog: recordCrossSlotCall(catalog, command.example) }
    case 'recordClock':
      return { catalog: recordClock(catalog, command) }
    case 'pauseBalancing':
      return { catalog: pauseBalancing(catalog, command.isPaused) }
    case 'setCopyRate':
      return setCopyRate(catalog, command.rate)
    default:
      return unreachable(command)
  }
}

function recordClock(catalog: Catalog, command: Change & { readonly kind: 'recordClock' }): Catalog {
  const { revision = 0, acceptedMs = 0 } = catalog.clock ?? {}
  const offsetMs = Math.max(command.offsetMs, acceptedMs)
  const clock = {
    revision: revision + 1,
    offsetMs,
    acceptedMs: command.isAccepted ? offsetMs : acceptedMs,
    timeMs: command.timeMs,
  }
  return { ...catalog, clock }
}

function write(catalog: Catalog): Done<ClusterReply> {
  const { configuration } = catalog
  const groups = catalog.groups.map(({ group, slots, buckets }) => ({
    group,
    slots,
    ...(buckets && { buckets }),
  }))
  const writes = [
    { partition: META_PARTITION, key: CATALOG_KEY, value: encodeCatalog(catalog) },
    // Other catalog changes rewrite this record with the same bytes, which is harmless.
    {
      partition: META_PARTITION,
      key: configurationKey(configuration),
      value: JSON.stringify({ configuration, groups } satisfies Configuration),
    },
  ]
  return {
    kind: 'done',
    writes,
    clearsData: false,
    reply: { kind: 'catalog', catalog },
  }
}

function reply(answered: ClusterReply): Done<ClusterReply> {
  return { kind: 'done', writes: [], clearsData: false, reply: answered }
}

function refuse(reason: string): Done<ClusterReply> {
  return reply({ kind: 'refused', reason })
}
