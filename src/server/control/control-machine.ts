/**
 * The control group's machine: who belongs to the cluster (`cluster`), and what collections there are (`vector`). Each has its
 * records and knows nothing of the other's. Its scope is the version of the collections, which every write of rows asks for: their
 * record may be larger than the cache.
 */
import {
  type Done,
  type Machine,
  type MachineView,
  META_PARTITION,
  META_PREFIX,
  type Need,
} from '../../base/machine.ts'
import {
  type ClusterCommand,
  type ClusterReply,
  createClusterMachine,
} from '../../cluster/cluster-machine.ts'
import type { CollectionsChange, Refusal } from '../../vector/catalog/change.ts'
import { changeCollections } from '../../vector/catalog/change-collections.ts'
import { type Collections, decodeCollections, encodeCollections } from '../../vector/catalog/collections.ts'
import type { GroupRouter } from '../routing/group-router.ts'

export const COLLECTIONS_KEY = `${META_PREFIX}collections`

type CollectionsCommand =
  /** `setsScope`: absent in entries of earlier builds, which must do what they did then. */
  | { readonly kind: 'changeCollections'; readonly change: CollectionsChange; readonly setsScope?: true }
  /** `known`: the version that the sender has, and need not be sent. */
  | { readonly kind: 'readCollections'; readonly known: number }
type CollectionsReply =
  | { readonly kind: 'collections'; readonly collections: Collections }
  | { readonly kind: 'knownCollections' }
  | ({ readonly kind: 'refusedChange' } & Refusal)

export type ControlCommand = ClusterCommand | CollectionsCommand
export type ControlReply = ClusterReply | CollectionsReply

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
      if (!isOfCollections(command)) return cluster.execute(view, command, context)
      const before = stateIn(view)
      if (before === undefined) return NEED_COLLECTIONS
      return command.kind === 'readCollections' ? reply(before) : change(before, command, context.timeMs)
    },
    query: (view, command, context) => {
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

/** Written, sent and read as a whole at each change. */
const COLLECTIONS_BYTES_MAX = 16 * 1024 * 1024

function change(
  before: Collections,
  { change: wanted, setsScope }: Extract<CollectionsCommand, { readonly kind: 'changeCollections' }>,
  timeMs: number,
): Done<ControlReply> {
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
  const write = { partition: META_PARTITION, key: COLLECTIONS_KEY, value }
  return {
    ...reply(collections),
    writes: [write],
    scope: setsScope === true ? String(collections.version) : '',
  }
}

export type ControlRouter = GroupRouter<ControlCommand, ControlReply>
