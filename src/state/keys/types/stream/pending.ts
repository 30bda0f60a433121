/** Commands on the pending entries of a consumer group: XACK, XPENDING, XCLAIM and XAUTOCLAIM. */

import type { ByteString } from '../../../../base/bytes.ts'
import { toLogicalMs } from '../../../../base/clock-offset.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { error, NIL_ARRAY, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { integer, integerFrom } from '../aggregate/arguments.ts'
import { fail } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { checkElementCount, withinReplyLimit } from '../aggregate/limits.ts'
import { type Consumer, type ConsumerGroup, type PendingEntry, parsePending } from './consumer-group.ts'
import { noSuchGroup, touchConsumer } from './groups.ts'
import { entryReply, idRange, increment, openStream, type Stream } from './stream.ts'
import {
  formatId,
  idOf,
  MIN_ID,
  parseEnd,
  parseId,
  parseStart,
  type StreamId,
  tryParseId,
} from './stream-ids.ts'

const BAD_COUNT = error('ERR COUNT must be > 0')
const AUTOCLAIM_COUNT_DEFAULT = 100
const AUTOCLAIM_COUNT_MAX = 2 ** 59
/** XAUTOCLAIM examines up to this many pending entries for each one that it may claim. */
const AUTOCLAIM_ATTEMPTS = 10
/** Beyond this many pending entries, a standalone XPENDING switches to a scan that spans several event loop turns. */
const SCANNED_AT_ONCE_MAX = 10_000

function openGroup(transaction: KvTransaction, args: Args): readonly [Stream, ConsumerGroup] {
  const stream = openStream(transaction, args[1])
  return [stream, stream.groups.get(args[2]) ?? fail(noSuchGroup(stream, args[2]))]
}

export function xack(transaction: KvTransaction, args: Args): Reply {
  const stream = openStream(transaction, args[1])
  const group = stream.groups.get(args[2])
  if (group === null) return 0
  const ids = args.slice(3).map(parseId)
  group.prefetch(ids, null)
  const { length } = ids.filter((id) => group.release(id))
  if (length > 0) stream.save()
  return length
}

export function xpending(transaction: KvTransaction, args: Args): Reply | undefined {
  if (args.length === 3) return pendingSummary(openGroup(transaction, args)[1])
  if (args.length < 6 || args.length > 9) fail(SYNTAX_ERROR)
  const hasIdle = args[3].toLowerCase() === 'idle'
  const idleMs = hasIdle ? integer(args[4]) : 0
  const [startText, endText, countText, name] = args.slice(hasIdle ? 5 : 3)
  const count = integer(countText ?? fail(SYNTAX_ERROR))
  const [start, end] = [parseStart(startText as ByteString), parseEnd(endText as ByteString)]
  const [, group] = openGroup(transaction, args)
  const tree = name === undefined ? group.pending : group.consumers.get(name)?.pending
  if (tree === undefined) return []
  const rows: Reply[] = []
  const consider = ({ id, consumer, deliveredMs, deliveries }: PendingEntry): void => {
    const idle = Math.max(0, transaction.nowMs - deliveredMs)
    if (idle >= idleMs && rows.length < count && consumer === (name ?? consumer))
      rows.push([formatId(id), consumer, idle, deliveries])
  }
  const { from, to } = idRange(tree, start, end)
  // Batches double, because IDLE can skip any number of entries.
  for (let at = from; at < to && rows.length < count;) {
    const next = Math.min(to, at + Math.max(count, at - from))
    if (next - from > SCANNED_AT_ONCE_MAX && transaction.walks !== 'none') {
      const rest = idRange(group.pending, idOf(tree.at(at)), end)
      return group.pending.answer(
        rest,
        (element) => consider(parsePending(element)),
        () => rows,
      )
    }
    checkElementCount(next - from)
    const elements = tree.slice(at, next)
    for (const entry of name === undefined ? elements.map(parsePending) : group.pendingOf(elements))
      consider(entry)
    at = next
  }
  return rows
}

function pendingSummary({ pending, consumers }: ConsumerGroup): Reply {
  const { count } = pending
  if (count === 0) return [0, null, null, NIL_ARRAY]
  const owners = consumers.all().filter((consumer) => consumer.pending.count > 0)
  const counts = owners.map((consumer) => [consumer.name, String(consumer.pending.count)])
  return [count, ...pending.atAll([0, count - 1]).map(formatId), counts]
}

type ClaimOptions = {
  readonly idleMs: number
  deliveredMs: number
  /** The delivery count to set. If negative, the claim increments the existing count instead (except with JUSTID). */
  deliveries: number
  isForced: boolean
  isIdOnly: boolean
  lastId: StreamId
}

function defaultOptions({ timeMs }: KvTransaction, args: Args): ClaimOptions {
  const idleMs = integer(args[4], error(`ERR Invalid min-idle-time argument for ${args[0].toUpperCase()}`))
  return { idleMs, deliveredMs: timeMs, deliveries: -1, isForced: false, isIdOnly: false, lastId: MIN_ID }
}

function parseClaimOptions(transaction: KvTransaction, args: Args, from: number): ClaimOptions {
  const { timeMs } = transaction
  const options = defaultOptions(transaction, args)
  for (let at = from; at < args.length; at++) {
    const option = (args[at] as ByteString).toUpperCase()
    const hasValue = at + 1 < args.length
    const number = (): number =>
      integer(args[++at] as ByteString, error(`ERR Invalid ${option} option argument for XCLAIM`))
    if (option === 'FORCE') options.isForced = true
    else if (option === 'JUSTID') options.isIdOnly = true
    else if (option === 'IDLE' && hasValue) options.deliveredMs = timeMs - number()
    else if (option === 'TIME' && hasValue) options.deliveredMs = toLogicalMs(number(), transaction)
    else if (option === 'RETRYCOUNT' && hasValue) options.deliveries = increment(0, number())
    else if (option === 'LASTID' && hasValue) options.lastId = parseId(args[++at] as ByteString)
    else fail(error(`ERR Unrecognized XCLAIM option '${args[at]}'`))
  }
  if (options.deliveredMs < toLogicalMs(0, transaction) || options.deliveredMs > timeMs)
    options.deliveredMs = timeMs
  return options
}

/** Tries to claim one ID. Returns its reply, or says why there is none. */
function claim(
  stream: Stream,
  group: ConsumerGroup,
  consumer: Consumer,
  id: StreamId,
  options: ClaimOptions,
): { readonly reply: Reply } | 'deleted' | 'skipped' {
  const { timeMs } = stream.key.transaction
  const entry = stream.entries.find(id)
  if (entry === null) return group.release(id) ? 'deleted' : 'skipped'
  const pending: PendingEntry | null = group.findPending(id)
  if (pending === null ? !options.isForced : Math.max(0, timeMs - pending.deliveredMs) < options.idleMs)
    return 'skipped'
  const counted = increment(pending?.deliveries ?? 1, options.isIdOnly ? 0 : 1)
  const deliveries = options.deliveries >= 0 ? options.deliveries : counted
  group.assign({ id, deliveredMs: options.deliveredMs, deliveries, consumer: consumer.name })
  consumer.activeMs = timeMs
  return { reply: options.isIdOnly ? formatId(id) : entryReply(entry) }
}

export function xclaim(transaction: KvTransaction, args: Args): Reply {
  const [stream, group] = openGroup(transaction, args)
  const parsed = args.slice(5).map((text) => tryParseId(text))
  const ids = (parsed.includes(null) ? parsed.slice(0, parsed.indexOf(null)) : parsed) as StreamId[]
  const options = parseClaimOptions(transaction, args, 5 + ids.length)
  if (options.lastId > group.lastId) group.lastId = options.lastId
  const consumer = touchConsumer(stream, group, args[3])
  stream.entries.request(ids)
  group.prefetch(ids, consumer)
  const outcomes = ids.map((id) => claim(stream, group, consumer, id, options))
  const replies = outcomes.flatMap((outcome) => (typeof outcome === 'string' ? [] : [outcome.reply]))
  withinReplyLimit(replies)
  stream.save()
  return replies
}

export function xautoclaim(transaction: KvTransaction, args: Args): Reply {
  const options = defaultOptions(transaction, args)
  const start = parseStart(args[5] as ByteString)
  let count = AUTOCLAIM_COUNT_DEFAULT
  for (let at = 6; at < args.length; at++) {
    const option = args[at]?.toLowerCase()
    if (option === 'justid') options.isIdOnly = true
    else if (option === 'count' && at + 1 < args.length)
      count = integerFrom(1, args[++at] as ByteString, BAD_COUNT)
    else fail(SYNTAX_ERROR)
    if (count >= AUTOCLAIM_COUNT_MAX) fail(BAD_COUNT)
  }
  const [stream, group] = openGroup(transaction, args)
  const consumer = touchConsumer(stream, group, args[3])
  const attempts = count * AUTOCLAIM_ATTEMPTS
  const from = group.pending.rankOf(start)
  // Read one ID more than the command may examine. The extra ID becomes the cursor.
  const ids = group.pending.slice(from, Math.min(group.pending.count, from + attempts + 1)).map(idOf)
  stream.entries.request(ids)
  group.prefetch(ids, consumer)
  const claimed: Reply[] = []
  const deleted: Reply[] = []
  let at = 0
  for (; at < Math.min(attempts, ids.length) && claimed.length + deleted.length < count; at++) {
    const outcome = claim(stream, group, consumer, ids[at] as StreamId, options)
    if (outcome === 'deleted') deleted.push(formatId(ids[at] as StreamId))
    else if (outcome !== 'skipped') claimed.push(outcome.reply)
  }
  stream.save()
  return [formatId(ids[at] ?? MIN_ID), claimed, deleted]
}
