/** The XINFO subcommands. */

import type { ByteString } from '../../../../base/bytes.ts'
import { toWallMs } from '../../../../base/clock-offset.ts'
import type { MapReply, Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { integer, NO_SUCH_KEY } from '../aggregate/arguments.ts'
import { fail, mapTogether } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import type { Tree } from '../aggregate/tree.ts'
import { type ConsumerGroup, parsePending } from './consumer-group.ts'
import { failSubcommand, requireGroup } from './groups.ts'
import { entryReply, openStream, type Stream } from './stream.ts'
import { formatId } from './stream-ids.ts'
import { BLOCK_ENTRIES } from './trimming.ts'

const FULL_COUNT_DEFAULT = 10

function map(fields: Readonly<Record<string, Reply>>): MapReply {
  return { kind: 'map', entries: Object.entries(fields) }
}

function openExisting(transaction: KvTransaction, args: Args): Stream {
  const stream = openStream(transaction, args[2])
  return stream.exists ? stream : fail(NO_SUCH_KEY)
}

export function consumersInfo(transaction: KvTransaction, args: Args): Reply {
  const { consumers } = requireGroup(openExisting(transaction, args), args[3])
  const since = (timeMs: number): number => Math.max(0, transaction.nowMs - timeMs)
  return consumers.all().map(({ name, pending, seenMs, activeMs }) =>
    map({
      name,
      pending: pending.count,
      idle: since(seenMs),
      inactive: activeMs === null ? -1 : since(activeMs),
    }),
  )
}

export function groupsInfo(transaction: KvTransaction, args: Args): Reply {
  const stream = openExisting(transaction, args)
  return stream.groups.all().map((group) => {
    const { name, consumers, pending } = group
    return map({ name, consumers: consumers.count, pending: pending.count, ...progressOf(stream, group) })
  })
}

export function streamInfo(transaction: KvTransaction, args: Args): Reply {
  const stream = openExisting(transaction, args)
  const fullCount = parseFullCount(args)
  const { count, entries, groups } = stream
  // There is no radix tree. Clients expect the two fields, so they count blocks of the size that Redis uses.
  const blocks = Math.ceil(count / BLOCK_ENTRIES)
  const common = {
    length: count,
    'radix-tree-keys': blocks,
    'radix-tree-nodes': blocks + 1,
    'last-generated-id': formatId(stream.lastId),
    'max-deleted-entry-id': formatId(stream.maxDeletedId),
    'entries-added': stream.entriesAdded,
    'recorded-first-entry-id': formatId(stream.firstId()),
  }
  if (fullCount !== null) {
    const details = mapTogether(transaction, groups.all(), (group) => groupDetails(stream, group, fullCount))
    return map({ ...common, entries: head(entries, fullCount).map(entryReply), groups: details })
  }
  const [first = null, last = null] = count === 0 ? [] : entries.atAll([0, count - 1]).map(entryReply)
  return map({ ...common, groups: groups.count, 'first-entry': first, 'last-entry': last })
}

/** Returns the COUNT of XINFO STREAM FULL, where 0 means all entries. Returns null if FULL is absent. */
function parseFullCount(args: Args): number | null {
  if (args.length === 3) return null
  const hasCount = args.length === 6 && args[4].toLowerCase() === 'count'
  if (args[3].toLowerCase() !== 'full' || !(hasCount || args.length === 4)) failSubcommand(args)
  const count = hasCount ? integer(args[5] as ByteString) : FULL_COUNT_DEFAULT
  return count < 0 ? FULL_COUNT_DEFAULT : count
}

function head(tree: Tree, count: number): ByteString[] {
  return tree.slice(0, Math.min(tree.count, count || tree.count))
}

function progressOf(stream: Stream, group: ConsumerGroup): Record<string, Reply> {
  const { lastId, entriesRead } = group
  return { 'last-delivered-id': formatId(lastId), 'entries-read': entriesRead, lag: lagOf(stream, group) }
}

/** The entries that the group has yet to read; null if deletions make that unknown. */
function lagOf(stream: Stream, { lastId, entriesRead }: ConsumerGroup): number | null {
  const firstId = stream.firstId()
  if (stream.count === 0 || (lastId < firstId && stream.maxDeletedId < firstId)) return stream.count
  const read =
    entriesRead !== null && !stream.hasGapFrom(lastId) ? entriesRead : stream.entriesAddedUpTo(lastId)
  return read === null ? null : stream.entriesAdded - read
}

function groupDetails(stream: Stream, group: ConsumerGroup, count: number): Reply {
  const wallMs = (timeMs: number): number => toWallMs(timeMs, stream.key.transaction)
  const consumers = mapTogether(
    stream.key.transaction,
    group.consumers.all(),
    ({ name, seenMs, activeMs, pending }) =>
      map({
        name,
        'seen-time': wallMs(seenMs),
        'active-time': activeMs === null ? -1 : wallMs(activeMs),
        'pel-count': pending.count,
        pending: group
          .pendingOf(head(pending, count))
          .map((one) => [formatId(one.id), wallMs(one.deliveredMs), one.deliveries]),
      }),
  )
  const pending = head(group.pending, count)
    .map(parsePending)
    .map((one) => [formatId(one.id), one.consumer, wallMs(one.deliveredMs), one.deliveries])
  return map({
    name: group.name,
    ...progressOf(stream, group),
    'pel-count': group.pending.count,
    pending,
    consumers,
  })
}
