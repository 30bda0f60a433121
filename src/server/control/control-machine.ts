/**
 * The control group's state machine: membership (`cluster`), collections and snapshots (`vector`), and users (`auth`), each
 * with its own records. The scope holds the version of the collections, because every write of rows checks it and their
 * record may be larger than the cache.
 */
import {
  type AccessCommand,
  type AccessReply,
  executeAccessCommand,
  isAccessCommand,
  mapGrants,
} from '../../auth/access-machine.ts'
import { AccessRefused } from '../../auth/edits.ts'
import { BOUND_GRANTS_VERSION } from '../../auth/model.ts'
import {
  type Context,
  type Done,
  type Machine,
  type MachineView,
  META_PARTITION,
  type Need,
} from '../../base/machine.ts'
import {
  type ClusterCommand,
  type ClusterReply,
  createClusterMachine,
} from '../../cluster/cluster-machine.ts'
import { type CollectionsChange, type Refusal, refuse } from '../../vector/catalog/change.ts'
import { changeCollections, notFound } from '../../vector/catalog/change-collections.ts'
import {
  COLLECTIONS_BYTES_MAX,
  COLLECTIONS_KEY,
  type Collections,
  collectionNamed,
  decodeCollections,
  encodeCollections,
} from '../../vector/catalog/collections.ts'
import type { GroupRouter } from '../routing/group-router.ts'
import { grantMappingOf } from './grant-mapping.ts'
import {
  type CollectionSnapshotCommand,
  type CollectionSnapshotReply,
  executeSnapshotCommand,
  isSnapshotCommand,
  writesForDrop,
} from './snapshot-machine.ts'

type ChangeCommand = {
  readonly kind: 'changeCollections'
  readonly change: CollectionsChange
  /** Absent in entries of earlier builds, which must replay with their original behaviour. */
  readonly setsScope?: true
  /** The collection that the change was authorized on. The change is refused if its name now refers to another. */
  readonly collectionId?: number
}
type CollectionsCommand =
  | ChangeCommand
  /** `known`: the version that the sender already has. */
  | { readonly kind: 'readCollections'; readonly known: number }
type CollectionsReply =
  | { readonly kind: 'collections'; readonly collections: Collections }
  | { readonly kind: 'knownCollections' }
  | ({ readonly kind: 'refusedChange' } & Refusal)

export type ControlCommand = ClusterCommand | CollectionsCommand | CollectionSnapshotCommand | AccessCommand
export type ControlReply = ClusterReply | CollectionsReply | CollectionSnapshotReply | AccessReply

const NEED_COLLECTIONS: Need = { kind: 'need', keys: [COLLECTIONS_KEY], ranges: [] }
const NO_GRANTS = { kind: 'mapped', revision: 0, writes: [] } as const
const KNOWN: Done<ControlReply> = {
  kind: 'done',
  writes: [],
  clearsData: false,
  reply: { kind: 'knownCollections' },
}

export function createControlMachine(): Machine<ControlCommand, ControlReply> {
  const cluster = createClusterMachine()
  return {
    ...cluster,
    // All commands are JSON, and the cluster codec does not inspect them.
    encode: (command, writer) => cluster.encode(command as ClusterCommand, writer),
    execute: (view, command, context) => {
      if (isAccessCommand(command)) return executeAccess(view, command, context)
      if (isSnapshotCommand(command)) return executeSnapshotCommand(view, command, context.timeMs)
      if (!isOfCollections(command)) return cluster.execute(view, command, context)
      const before = stateIn(view)
      if (before === undefined) return NEED_COLLECTIONS
      return command.kind === 'readCollections' ? reply(before) : change(view, before, command, context)
    },
    query: (view, command, context) => {
      if (isAccessCommand(command)) return executeAccessCommand(view, command)
      if (isSnapshotCommand(command)) return executeSnapshotCommand(view, command, context.timeMs)
      if (!isOfCollections(command)) return cluster.query(view, command, context)
      if (command.kind === 'readCollections' && String(command.known) === context.scope) return KNOWN
      const collections = stateIn(view)
      return collections === undefined ? NEED_COLLECTIONS : reply(collections)
    },
  }
}

function isOfCollections(command: ControlCommand): command is CollectionsCommand {
  return command.kind === 'changeCollections' || command.kind === 'readCollections'
}

function stateIn(view: MachineView): Collections | undefined {
  const stored = view.get(COLLECTIONS_KEY)
  return stored === undefined ? undefined : decodeCollections(stored)
}

function reply(collections: Collections): Done<ControlReply> {
  return { kind: 'done', writes: [], clearsData: false, reply: { kind: 'collections', collections } }
}

function refused(refusal: Refusal): Done<ControlReply> {
  return { kind: 'done', writes: [], clearsData: false, reply: { kind: 'refusedChange', ...refusal } }
}

function executeAccess(
  view: MachineView,
  command: AccessCommand,
  context: Context,
): Done<ControlReply> | Need {
  if (context.machineVersion < BOUND_GRANTS_VERSION) return executeAccessCommand(view, command)
  const catalogVersion = context.scope === '' ? stateIn(view)?.version : Number(context.scope)
  return catalogVersion === undefined ? NEED_COLLECTIONS : executeAccessCommand(view, command, catalogVersion)
}

function change(
  view: MachineView,
  before: Collections,
  { change: wanted, setsScope, collectionId }: ChangeCommand,
  context: Context,
): Done<ControlReply> | Need {
  const { timeMs } = context
  if (collectionId !== undefined && 'collection' in wanted) {
    const { database, collection } = wanted
    if (collectionNamed(before, database, collection)?.id !== collectionId)
      return refused(notFound(before, database, collection))
  }
  const outcome = changeCollections(before, wanted, timeMs)
  if ('refusal' in outcome) return refused(outcome)
  if (outcome.collections === before) return reply(before)
  const changed = { ...outcome.collections, version: before.version + 1 }
  const grants =
    context.machineVersion < BOUND_GRANTS_VERSION ? NO_GRANTS : followGrants(view, wanted, before, changed)
  if ('refusal' in grants) return refused(grants)
  if (grants.kind === 'need') return grants
  const collections = grants.revision === 0 ? changed : { ...changed, accessRevision: grants.revision }
  const value = encodeCollections(collections)
  if (value.length > COLLECTIONS_BYTES_MAX && value.length > encodeCollections(before).length) {
    const message = `the collection catalog would exceed ${COLLECTIONS_BYTES_MAX} bytes: drop collections, or shorten their properties`
    return refused(refuse('limitExceeded', message))
  }
  const dropped =
    wanted.kind === 'dropCollection' ? collectionNamed(before, wanted.database, wanted.collection) : null
  const snapshots = dropped === null ? [] : writesForDrop(view, dropped, timeMs)
  if ('kind' in snapshots) return snapshots
  const write = { partition: META_PARTITION, key: COLLECTIONS_KEY, value }
  return {
    ...reply(collections),
    writes: [write, ...snapshots, ...grants.writes],
    scope: setsScope === true ? String(collections.version) : '',
  }
}

function followGrants(
  view: MachineView,
  wanted: CollectionsChange,
  before: Collections,
  after: Collections,
): ReturnType<typeof mapGrants> | Refusal {
  const mapping = grantMappingOf(wanted, before, after)
  try {
    return mapping === null ? NO_GRANTS : mapGrants(view, mapping, after.version)
  } catch (error) {
    if (!(error instanceof AccessRefused)) throw error
    return refuse(
      'limitExceeded',
      `the grants on the collection cannot follow it: ${error.message}; choose a shorter name, or revoke grants`,
    )
  }
}

export type ControlRouter = GroupRouter<ControlCommand, ControlReply>
