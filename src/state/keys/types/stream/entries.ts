/** Stream commands that add, trim, delete and list entries. */

import type { ByteString } from '../../../../base/bytes.ts'
import { toWallMs } from '../../../../base/clock-offset.ts'
import { SYNTAX_ERROR, wrongArity } from '../../errors.ts'
import { error, NIL_ARRAY, OK, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { integer, NO_SUCH_KEY } from '../aggregate/arguments.ts'
import { fail } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { checkValueSize } from '../aggregate/limits.ts'
import { entryReply, idRange, increment, openStream, type Stream } from './stream.ts'
import {
  formatId,
  idOf,
  MAX_ID,
  MIN_ID,
  makeId,
  parseEnd,
  parseId,
  parseStart,
  type StreamId,
  sameMillisecond,
  stepId,
} from './stream-ids.ts'
import { parseTrimming, trim } from './trimming.ts'

const ZERO_ID = error('ERR The ID specified in XADD must be greater than 0-0')
const ID_TOO_SMALL = error('ERR The ID specified in XADD is equal or smaller than the target stream top item')
const IDS_EXHAUSTED = error('ERR The stream has exhausted the last possible ID, unable to add more items')
const NEGATIVE_ENTRIES_ADDED = error('ERR entries_added must be positive')
const TOO_FEW_ENTRIES_ADDED = error(
  'ERR The entries_added specified in XSETID is smaller than the target stream length',
)

export function xadd(transaction: KvTransaction, args: Args): Reply {
  const { trimming, mayCreate, idAt } = parseTrimming(args)
  const text = args[idAt] ?? fail(wrongArity('xadd'))
  const isPartial = text.endsWith('-*')
  const given = text === '*' ? null : parseId(isPartial ? `${text.slice(0, -1)}0` : text)
  const fields = args.slice(idAt + 1)
  if (fields.length === 0 || fields.length % 2 === 1) fail(wrongArity('xadd'))
  if (given === MIN_ID && !isPartial) fail(ZERO_ID)
  for (const field of fields) checkValueSize(transaction, field)
  const stream = openStream(transaction, args[1])
  if (!stream.exists && !mayCreate) return null
  const id = nextId(stream, given, isPartial)
  stream.append(id, fields)
  if (trim(stream, trimming) > 0) stream.save('xadd', 'xtrim')
  else stream.save('xadd')
  return formatId(id)
}

/** `given`: null for `*`; with sequence 0 for `ms-*`. */
function nextId({ lastId, key }: Stream, given: StreamId | null, isPartial: boolean): StreamId {
  if (lastId === MAX_ID) fail(IDS_EXHAUSTED)
  const id = given ?? makeId(toWallMs(key.transaction.timeMs, key.transaction), 0)
  if (id > lastId) return id
  const following = stepId(lastId, 1) as StreamId
  const isValid =
    given === null || (isPartial && sameMillisecond(id, lastId) && sameMillisecond(id, following))
  return isValid ? following : fail(ID_TOO_SMALL)
}

export function xtrim(transaction: KvTransaction, args: Args): Reply {
  const { trimming } = parseTrimming(args)
  const stream = openStream(transaction, args[1])
  const removed = trim(stream, trimming)
  if (removed > 0) stream.save('xtrim')
  return removed
}

export function xdel(transaction: KvTransaction, args: Args): Reply {
  const stream = openStream(transaction, args[1])
  if (!stream.exists) return 0
  const ids = [...new Set(args.slice(2).map(parseId))]
  stream.entries.prefetch(ids)
  const present = ids.filter((id) => stream.entries.find(id) !== null)
  for (const id of present) {
    stream.entries.removeKey(id)
    if (id > stream.maxDeletedId) stream.maxDeletedId = id
  }
  if (present.length > 0) stream.save('xdel')
  return present.length
}

/** XRANGE and XREVRANGE. */
export function xrange(transaction: KvTransaction, args: Args): Reply | undefined {
  const isReverse = args[0] === 'xrevrange'
  const [start, end] = [parseStart(args[isReverse ? 3 : 2]), parseEnd(args[isReverse ? 2 : 3])]
  let count = Number.POSITIVE_INFINITY
  for (let at = 4; at < args.length; at += 2) {
    if (args[at]?.toLowerCase() !== 'count') fail(SYNTAX_ERROR)
    count = integer(args[at + 1] ?? fail(SYNTAX_ERROR))
  }
  const stream = openStream(transaction, args[1])
  if (!stream.exists) return []
  if (count <= 0) return NIL_ARRAY
  const { from, to } = idRange(stream.entries, start, end)
  const range = isReverse
    ? { from: Math.max(from, to - count), to }
    : { from, to: Math.min(to, from + count) }
  return stream.entries.answer(range, entryReply, (entries) => (isReverse ? entries.reverse() : entries))
}

export function xsetid(transaction: KvTransaction, args: Args): Reply {
  const id = parseId(args[2])
  let entriesAdded: number | null = null
  let maxDeletedId = MIN_ID
  for (let at = 3; at < args.length; at += 2) {
    const option = args[at]?.toLowerCase()
    const value: ByteString = args[at + 1] ?? fail(SYNTAX_ERROR)
    if (option === 'entriesadded') entriesAdded = increment(0, integer(value))
    else if (option === 'maxdeletedid') maxDeletedId = parseId(value)
    else fail(SYNTAX_ERROR)
    if (entriesAdded !== null && entriesAdded < 0) fail(NEGATIVE_ENTRIES_ADDED)
    if (id < maxDeletedId) failSmallerThan('the provided max_deleted_entry_id')
  }
  const stream = openStream(transaction, args[1])
  if (!stream.exists) return NO_SUCH_KEY
  const { count } = stream
  if (id < stream.maxDeletedId) failSmallerThan('current max_deleted_entry_id')
  if (count > 0 && id < idOf(stream.entries.at(count - 1))) failSmallerThan('the target stream top item')
  if (entriesAdded !== null && entriesAdded < count) fail(TOO_FEW_ENTRIES_ADDED)
  stream.lastId = id
  stream.entriesAdded = entriesAdded ?? stream.entriesAdded
  if (maxDeletedId !== MIN_ID) stream.maxDeletedId = maxDeletedId
  stream.save('xsetid')
  return OK
}

function failSmallerThan(what: string): never {
  fail(error(`ERR The ID specified in XSETID is smaller than ${what}`))
}
