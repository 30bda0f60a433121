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
} from '../../auth/access-machine.ts'
import { type Done, type Machine, type MachineView, META_PARTITION, type Need } from '../../base/machine.ts'
import {
  type ClusterCommand,
  type ClusterReply,
  createClusterMachine,
} from '../../cluster/cluster-machine.ts'
import type { CollectionsChange, Refusal } from '../../vector/catalog/change.ts'
import { changeCollections } from '../../vector/catalog/change-collections.ts'
import {
  COLLECTIONS_BYTES_MAX,
  COLLECTIONS_KEY,
  type Collections,
  collectionNamed,
  decodeCollections,
  encodeCollections,
} from '../../vector/catalog/collections.ts'
import type { GroupRouter } from '../routing/group-router.ts'
import {
  executeSnapshotCommand,
  isSnapshotCommand,
  type SnapshotCommand,
  type SnapshotReply,
  writesForDrop,
} from './snapshot-machine.ts'

type CollectionsCommand =
  /** `setsScope`: absent in entries of earlier builds, which must do what they did then. */
  | { readonly kind: 'changeCollections'; readonly change: CollectionsChange; readonly setsScope?: true }
  /** `known`: the version that the sender has, and need not be sent. */
  | { readonly kind: 'readCollections'; readonly known: number }
type CollectionsReply =
  | { readonly kind: 'collections'; readonly collections: Collections }
  | { readonly kind: 'knownCollections' }
  | ({ readonly kind: 'refusedChange' } & Refusal)

export type ControlCommand = ClusterCommand | CollectionsCommand | SnapshotCommand | AccessCommand
export type ControlReply = ClusterReply | CollectionsReply | SnapshotReply | AccessReply

const NEED_COLLECTIONS: Need = { kind: 'need', keys: [COLLECTIONS_KEY], ranges: [] }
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
    // Both are JSON, and what it reads it does not look at.
    encode: (command, writer) => cluster.encode(command as ClusterCommand, writer),
    execute: (view, command, context) => {
      if (isAccessCommand(command)) return executeAccessCommand(view, command)
      if (isSnapshotCommand(command)) return executeSnapshotCommand(view, command, context.timeMs)
      if (!isOfCollections(command)) return cluster.execute(view, command, context)
      const before = stateIn(view)
      if (before === undefined) return NEED_COLLECTIONS
      return command.kind === 'readCollections'
        ? reply(before)
        : change(view, before, command, context.timeMs)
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

function change(
  view: MachineView,
  before: Collections,
  { change: wanted, setsScope }: Extract<CollectionsCommand, { readonly kind: 'changeCollections' }>,
  timeMs: number,
): Done<ControlReply> | Need {
  const outcome = changeCollections(before, wanted, timeMs)
  if ('refusal' in outcome)
    return { kind: 'done', writes: [], clearsData: false, reply: { kind: 'refusedChange', ...outcome } }
  if (outcome.collections === before) return reply(before)
  const collections = { ...outcome.collections, version: before.version + 1 }
  const value = encodeCollections(collections)
  if (value.length > COLLECTIONS_BYTES_MAX && value.length > encodeCollections(before).length) {
    const message = `all collections together are described by more than ${COLLECTIONS_BYTES_MAX} bytes: drop some, or shorten their properties`
    const refusal = { refusal: 'limitExceeded', message } as const
    return { kind: 'done', writes: [], clearsData: false, reply: { kind: 'refusedChange', ...refusal } }
  }
  const dropped =
    wanted.kind === 'dropCollection' ? collectionNamed(before, wanted.database, wanted.collection) : null
  const snapshots = dropped === null ? [] : writesForDrop(view, dropped, timeMs)
  if ('kind' in snapshots) return snapshots
  const write = { partition: META_PARTITION, key: COLLECTIONS_KEY, value }
  return {
    ...reply(collections),
    writes: [write, ...snapshots],
    scope: setsScope === true ? String(collections.version) : '',
  }
}

export type ControlRouter = GroupRouter<ControlCommand, ControlReply>
