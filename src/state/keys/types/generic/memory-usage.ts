/** MEMORY USAGE: the uncompressed size of a key's records in the storage engine. */
import type { ByteString } from '../../../../base/bytes.ts'
import { NOT_AN_INTEGER, SYNTAX_ERROR } from '../../errors.ts'
import { parseInteger } from '../../numbers/integers.ts'
import {
  memberVersion,
  NO_EXPIRY,
  NO_MEMBERS,
  parseAggregate,
  recordExpireMs,
  recordType,
  ValueType,
} from '../../record.ts'
import { memberRange } from '../../record-keys.ts'
import type { ErrorReply, Reply } from '../../reply.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { guarded, loaded } from '../aggregate/control-flow.ts'
import { packedLength } from '../aggregate/packing.ts'
import type { Tree } from '../aggregate/tree.ts'
import { List } from '../list/list.ts'
import { JobQueue } from '../queue/queue.ts'
import { SortedSet } from '../sorted-set/sorted-set.ts'
import { Stream } from '../stream/stream.ts'

/** The default sample size is that of Redis. `SAMPLES 0` samples up to the maximum. */
const SAMPLES_DEFAULT = 5
const SAMPLES_MAX = 100_000
const TRAILER_BYTES = 8
const INDEX_HEADER_BYTES = 11
/** The key size of a sorted set's index record, without the member. */
const INDEX_KEY_BYTES = 16

function estimateBytes(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  const samples = readSamples(args)
  if (typeof samples !== 'number') return samples
  const entry = transaction.open(args[2] as ByteString)
  if (entry === undefined) return undefined
  if (entry.live === null) return null
  let bytes = entry.recordKey.length + entry.live.length + TRAILER_BYTES
  if (recordExpireMs(entry.live) !== NO_EXPIRY) bytes += INDEX_HEADER_BYTES + entry.key.length
  if (memberVersion(entry.live) === NO_MEMBERS) return bytes
  const { version, count } = parseAggregate(entry.live)
  const type = recordType(entry.live)
  if (type === ValueType.queue) {
    const { payloads, jobs, index } = new JobQueue(transaction, entry)
    for (const tree of [payloads, jobs, index].filter(({ isInline }) => !isInline)) {
      const sampled = tree.slice(Math.max(0, tree.count - samples), tree.count)
      bytes += Math.round((packedLength(sampled) / sampled.length) * tree.count)
    }
    return bytes
  }
  const elements = treeOf(transaction, entry)
  if (elements !== null) {
    const sampled = elements.slice(0, Math.min(samples, count))
    const paged = elements.isInline ? 0 : packedLength(sampled)
    const indexed =
      type === ValueType.sortedSet ? packedLength(sampled) + sampled.length * INDEX_KEY_BYTES : 0
    return bytes + Math.round(((paged + indexed) / (sampled.length || 1)) * count)
  }
  const members = loaded(transaction.range(memberRange(entry.slot, version, samples)))
  let weighed = 0
  for (const { key, value } of members) weighed += key.length + value.length
  return bytes + Math.round((weighed / members.length) * count)
}

export const memoryUsage = guarded(estimateBytes)

/** Null for a hash or a set. */
function treeOf(transaction: KvTransaction, entry: KeyEntry): Tree | null {
  const type = recordType(entry.live as ByteString)
  if (type === ValueType.list) return new List(transaction, entry).elements
  if (type === ValueType.sortedSet) return new SortedSet(transaction, entry).elements
  return type === ValueType.stream ? new Stream(transaction, entry).entries : null
}

function readSamples(args: readonly ByteString[]): number | ErrorReply {
  let samples = SAMPLES_DEFAULT
  for (let index = 3; index < args.length; index += 2) {
    const value = args[index + 1]
    if ((args[index] as ByteString).toLowerCase() !== 'samples' || value === undefined) return SYNTAX_ERROR
    const parsed = parseInteger(value)
    if (parsed === null) return NOT_AN_INTEGER
    if (parsed < 0) return SYNTAX_ERROR
    samples = parsed === 0 ? SAMPLES_MAX : Number(parsed)
  }
  return Math.min(samples, SAMPLES_MAX)
}
