/** XREAD and XREADGROUP. They never wait in the state machine: with BLOCK, the gateway retries them. */

import type { ByteString } from '../../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../../base/feature-versions.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { error, NIL_ARRAY, type Reply } from '../../reply.ts'
import { replyBytes } from '../../reply-size.ts'
import type { KvTransaction } from '../../transaction.ts'
import { PART_ELEMENTS, type Parts } from '../../transactions/parts.ts'
import { openKeys } from '../aggregate/aggregate-key.ts'
import { integer, TIMEOUT_NEGATIVE, TIMEOUT_OUT_OF_RANGE } from '../aggregate/arguments.ts'
import { fail, guarded, mapTogether } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { checkElementCount, ELEMENTS_MAX, withinReplyLimit } from '../aggregate/limits.ts'
import type { RankRange, Tree } from '../aggregate/tree.ts'
import type { Consumer, ConsumerGroup } from './consumer-group.ts'
import { noSuchGroup, touchConsumer } from './groups.ts'
import { entryReply, increment, rankAfter, Stream } from './stream.ts'
import { formatId, idOf, MAX_ID, parseId, type StreamId, tryParseId } from './stream-ids.ts'

const TIMEOUT_NOT_AN_INTEGER = error('ERR timeout is not an integer or out of range')
const MISSING_GROUP = error('ERR Missing GROUP option for XREADGROUP')
const NEW_WITHOUT_GROUP = error(
  'ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.',
)
const LAST_WITH_GROUP = error(
  'ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by ' +
    'specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.',
)

/**
 * The maximum number of repeated stream keys in one command. Reads of the same stream depend on each other, so each
 * repetition can cost another fetch.
 */
const REPEATED_KEYS_MAX = 100
const TOO_MANY_REPETITIONS = error(`ERR a command can repeat stream keys at most ${REPEATED_KEYS_MAX} times`)

/** A large XREADGROUP stops delivering once its reply has this size. It is half of the smallest client memory budget. */
const DELIVERED_BYTES_MAX = 64 * 1024 * 1024
/** The maximum number of entries in a truncated XREAD reply, which is built without yielding. */
const TRUNCATED_READ_ENTRIES = 20_000
/**
 * The number of entries in the first batch of a split XREADGROUP. It is small because the size of the entries is not known
 * yet.
 */
const FIRST_PART_ENTRIES = 16
const PART_BYTES = 1024 * 1024

type Request = {
  count: number
  group: ByteString | null
  consumer: ByteString
  isAcknowledged: boolean
  keys: readonly ByteString[]
  ids: readonly ByteString[]
}

const OPTION_VALUES: ReadonlyMap<string, number> = new Map([
  ['block', 1],
  ['count', 1],
  ['group', 2],
  ['noack', 0],
])

/** The keys of XREAD and XREADGROUP; none if the arguments are malformed. */
export function streamKeys(args: readonly ByteString[]): readonly ByteString[] {
  for (let at = 1; at < args.length; at++) {
    const option = (args[at] as ByteString).toLowerCase()
    const rest = args.length - at - 1
    if (option === 'streams') return rest % 2 === 0 ? args.slice(at + 1, at + 1 + rest / 2) : []
    at += OPTION_VALUES.get(option) ?? args.length
  }
  return []
}

function parseRequest(args: Args): Request {
  const isGroupRead = args[0] === 'xreadgroup'
  const request: Request = { count: 0, group: null, consumer: '', isAcknowledged: false, keys: [], ids: [] }
  let at = 1
  for (; args[at]?.toLowerCase() !== 'streams' || at + 1 === args.length; at++) {
    const option = args[at]?.toLowerCase() ?? ''
    if (at + (OPTION_VALUES.get(option) ?? args.length) >= args.length) fail(SYNTAX_ERROR)
    if (option === 'block') checkBlockTime(args[++at] as ByteString)
    else if (option === 'count') request.count = Math.max(0, integer(args[++at] as ByteString))
    else if (!isGroupRead)
      fail(
        error(
          `ERR The ${option.toUpperCase()} option is only supported by XREADGROUP. You called XREAD instead.`,
        ),
      )
    else if (option === 'noack') request.isAcknowledged = true
    else [request.group, request.consumer] = [args[++at] as ByteString, args[++at] as ByteString]
  }
  request.keys = streamKeys(args)
  request.ids = args.slice(at + 1 + request.keys.length)
  if (request.keys.length === 0) {
    const expected = `an ID or '${isGroupRead ? '>' : '$'}' must be specified.`
    fail(error(`ERR Unbalanced '${args[0]}' list of streams: for each stream key ${expected}`))
  }
  return isGroupRead && request.group === null ? fail(MISSING_GROUP) : request
}

function checkBlockTime(text: ByteString): void {
  const timeoutMs = integer(text, TIMEOUT_NOT_AN_INTEGER)
  if (timeoutMs < 0) fail(TIMEOUT_NEGATIVE)
  if (timeoutMs >= 2 ** 63) fail(TIMEOUT_OUT_OF_RANGE)
}

/** Calls `resolve` for each key and ID in turn. Repetitions of a key share one `Stream` object. */
function openStreams<Result>(
  transaction: KvTransaction,
  { keys, ids }: Request,
  resolve: (stream: Stream, id: ByteString) => Result,
): Result[] {
  if (keys.length - new Set(keys).size > REPEATED_KEYS_MAX) fail(TOO_MANY_REPETITIONS)
  const streams = new Map<ByteString, Stream>()
  return mapTogether(transaction, [...openKeys(transaction, keys).entries()], ([at, entry]) => {
    const stream = streams.get(entry.key) ?? new Stream(transaction, entry)
    streams.set(entry.key, stream)
    return resolve(stream, ids[at] as ByteString)
  })
}

export function xread(transaction: KvTransaction, args: Args): Reply | undefined {
  const request = parseRequest(args)
  const reads = openStreams(transaction, request, (stream, id) => {
    if (id === '>') fail(NEW_WITHOUT_GROUP)
    return { stream, after: id === '$' ? stream.lastId : parseId(id) }
  })
  const found = mapTogether(transaction, reads, ({ stream, after }) => {
    const from = rankAfter(stream.entries, after)
    const to = Math.min(stream.count, from + (request.count || stream.count))
    return { key: stream.key.entry.key, entries: stream.entries, from, to }
  }).filter(({ from, to }) => from < to)
  const total = found.reduce((sum, { from, to }) => sum + to - from, 0)
  const [only] = found.length === 1 ? found : []
  const mayTruncate = transaction.machineVersion >= FEATURE_VERSIONS.largeCommands
  const isWalk = only !== undefined && transaction.walks !== 'none'
  if (mayTruncate && !isWalk && total > ELEMENTS_MAX) return readFirstEntries(transaction, found)
  if (only !== undefined)
    return only.entries.answer(only, entryReply, (entries) => streamsReply([[only.key, entries]]))
  checkElementCount(total)
  const replies = mapTogether(
    transaction,
    found,
    ({ key, entries, from, to }) => [key, entries.slice(from, to).map(entryReply)] as const,
  )
  return withinReplyLimit(streamsReply(replies))
}

/**
 * Builds a truncated reply for a backlog that does not fit in one reply, with an equal share from each stream. The client
 * continues from the last ID that it received.
 */
function readFirstEntries(
  transaction: KvTransaction,
  found: readonly (RankRange & { readonly key: ByteString; readonly entries: Tree })[],
): Reply {
  const replies = mapTogether(transaction, found, ({ key, entries, from, to }) => {
    const share: Reply[] = []
    let bytes = 0
    entries.search(
      { from, to: Math.min(to, from + Math.ceil(TRUNCATED_READ_ENTRIES / found.length)) },
      false,
      (entry) => {
        share.push(entryReply(entry))
        bytes += entry.length
        return bytes * found.length < DELIVERED_BYTES_MAX
      },
    )
    return [key, share] as const
  })
  return streamsReply(replies)
}

export function xreadgroup(transaction: KvTransaction, args: Args): Reply {
  return readGroup(transaction, parseRequest(args))
}

/** Splits an XREADGROUP without COUNT, or with a large one. */
export function splitGroupRead(args: readonly ByteString[]): Parts | null {
  let count = 0
  for (let at = 1; at < args.length; at++) {
    const option = (args[at] as ByteString).toLowerCase()
    if (option === 'count') count = Number(args[at + 1])
    at += OPTION_VALUES.get(option) ?? args.length
  }
  if (count > 0 && count <= PART_ELEMENTS) return null
  const keys = streamKeys(args)
  return new Set(keys).size === keys.length ? readGroupInParts(args as Args) : null
}

function* readGroupInParts(args: Args): Parts {
  let request!: Request
  yield guarded((transaction) => {
    request = parseRequest(args)
    openKeys(transaction, request.keys)
    return null
  })
  const replies: (readonly [Reply, Reply])[] = []
  let bytes = 0
  for (const [at, key] of request.keys.entries()) {
    const entries: Reply[] = []
    let id = request.ids[at] as ByteString
    const isHistory = !isNewEntriesId(id)
    // Read at least one entry from every stream, so that no stream starves and no consumer's pending history appears empty.
    for (let most = bytes < DELIVERED_BYTES_MAX ? FIRST_PART_ENTRIES : 1; ;) {
      const part = {
        ...request,
        keys: [key],
        ids: [id],
        count: Math.min(most, (request.count || Infinity) - entries.length),
      }
      const found = entriesOf(yield guarded((transaction) => readGroup(transaction, part)))
      const foundBytes = replyBytes(found)
      for (const entry of found) entries.push(entry)
      bytes += foundBytes
      if (found.length < part.count || entries.length === request.count || bytes >= DELIVERED_BYTES_MAX) break
      if (isHistory) id = found.at(-1)?.[0] as ByteString
      if (isHistory && isNewEntriesId(id)) break
      most = Math.min(PART_ELEMENTS, 4 * most, Math.ceil((PART_BYTES * found.length) / foundBytes))
    }
    if (isHistory || entries.length > 0) replies.push([key, entries])
  }
  return streamsReply(replies)
}

/** Redis treats the greatest ID as `>`. */
function isNewEntriesId(id: ByteString): boolean {
  return id === '>' || tryParseId(id) === MAX_ID
}

/** The entries in the reply for one stream. */
function entriesOf(reply: Reply): readonly (readonly Reply[])[] {
  const { entries } = reply as {
    readonly entries?: readonly (readonly [Reply, readonly (readonly Reply[])[]])[]
  }
  return entries?.[0]?.[1] ?? []
}

function readGroup(transaction: KvTransaction, request: Request): Reply {
  const name = request.group as ByteString
  const reads = openStreams(transaction, request, (stream, id) => {
    const group =
      stream.groups.get(name) ?? fail(noSuchGroup(stream, name, ' in XREADGROUP with GROUP option'))
    if (id === '$') fail(LAST_WITH_GROUP)
    return { stream, group, after: id === '>' ? MAX_ID : parseId(id) }
  })
  const opened = new Set<Stream>()
  let total = 0
  const replies = mapTogether(transaction, reads, ({ stream, group, after }) => {
    // Skip a repeated stream while a fetch is pending: the cache miss may have left the stream partially modified.
    if (transaction.isWaiting && opened.has(stream)) return []
    opened.add(stream)
    const consumer = touchConsumer(stream, group, request.consumer)
    const isHistory = after !== MAX_ID
    const entries = isHistory
      ? redeliver(stream, group, readAfter(consumer.pending, after, request.count))
      : deliver(stream, group, consumer, request)
    total += entries.length
    checkElementCount(total)
    return isHistory || entries.length > 0 ? [[stream.key.entry.key, entries] as const] : []
  })
  const reply = withinReplyLimit(streamsReply(replies.flat()))
  for (const stream of opened) stream.save()
  return reply
}

function streamsReply(entries: readonly (readonly [Reply, Reply])[]): Reply {
  return entries.length === 0 ? NIL_ARRAY : { kind: 'nestedMap', entries }
}

/** A count of 0 means all. */
function readAfter(tree: Tree, id: StreamId, count: number): ByteString[] {
  const from = rankAfter(tree, id)
  return tree.slice(from, Math.min(tree.count, from + (count || tree.count)))
}

function deliver(stream: Stream, group: ConsumerGroup, consumer: Consumer, request: Request): Reply[] {
  const { timeMs } = stream.key.transaction
  const entries = readAfter(stream.entries, group.lastId, request.count)
  if (entries.length === 0) return []
  const ids = entries.map(idOf)
  const firstId = stream.firstId()
  if (!request.isAcknowledged) group.prefetch(ids, consumer)
  for (const id of ids) {
    const isContiguous = group.lastId >= firstId && !stream.hasGapFrom(group.lastId)
    if (group.entriesRead !== null && isContiguous) group.entriesRead = increment(group.entriesRead)
    else if (stream.entriesAdded > 0) group.entriesRead = stream.entriesAddedUpTo(id)
    group.lastId = id
    if (request.isAcknowledged) continue
    group.assign({ id, deliveredMs: timeMs, deliveries: 1, consumer: consumer.name })
    consumer.activeMs = timeMs
  }
  return entries.map(entryReply)
}

/** A pending entry that was deleted from the stream is returned without fields. */
function redeliver(stream: Stream, group: ConsumerGroup, ids: readonly StreamId[]): Reply[] {
  stream.entries.prefetch(ids)
  return group.pendingOf(ids).map((pending) => {
    const entry = stream.entries.find(pending.id)
    if (entry === null) return [formatId(pending.id), NIL_ARRAY]
    const deliveredMs = stream.key.transaction.timeMs
    group.assign({ ...pending, deliveredMs, deliveries: increment(pending.deliveries) })
    return entryReply(entry)
  })
}
