/** RESTORE key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency] */

import type { ByteString } from '../../../../base/bytes.ts'
import { toWallMs } from '../../../../base/clock-offset.ts'
import { FEATURE_VERSIONS } from '../../../../base/feature-versions.ts'
import { MEMORY_LIMIT_EXCEEDED, type MemoryLimits } from '../../command-limits.ts'
import {
  checkIntact,
  type DumpedValue,
  decodeDump,
  isExpiringHash,
  isStringOrHash,
  withoutExpiredFields,
} from '../../dump/dump-reader.ts'
import { type Pausing, withoutPauses } from '../../dump/pauses.ts'
import { DUMP_ELEMENTS_MAX, SIMILAR_NAMES } from '../../dump/rdb-input.ts'
import { storeInParts } from '../../dump/store-in-parts.ts'
import { longestValue, storeValue } from '../../dump/store-value.ts'
import { NOT_AN_INTEGER, STRING_TOO_LONG, SYNTAX_ERROR } from '../../errors.ts'
import { expiryBaseMs } from '../../expire-time.ts'
import { parseInteger } from '../../numbers/integers.ts'
import { NO_EXPIRY } from '../../record.ts'
import { type ErrorReply, error, OK, type Reply } from '../../reply.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import type { Parts } from '../../transactions/parts.ts'
import { openKey } from '../aggregate/aggregate-key.ts'
import { fail, guarded, loaded } from '../aggregate/control-flow.ts'

const BUSY_KEY = error('BUSYKEY Target key name already exists.')
const BAD_TTL = error('ERR Invalid TTL value, must be >= 0')
const BAD_IDLE_TIME = error('ERR Invalid IDLETIME value, must be >= 0')
const BAD_FREQUENCY = error('ERR Invalid FREQ value, must be >= 0 and <= 255')
const BAD_CHECKSUM = error('ERR DUMP payload version or checksum are wrong')
const BAD_DATA = error('ERR Bad data format')
const FIELD_EXPIRY = error('ERR Bad data format: hash fields with an expiry are not supported')
const TOO_MANY_ELEMENTS = error(
  `ERR the payload has more than ${DUMP_ELEMENTS_MAX} elements; nothing was changed`,
)
const TOO_MANY_SIMILAR = error(
  `ERR the payload has more than ${SIMILAR_NAMES.countMax} names or members of ${SIMILAR_NAMES.bytesMin} bytes or more ` +
    `with the same length and the same first ${SIMILAR_NAMES.prefixBytes} bytes; nothing was changed`,
)
const FREQUENCY_MAX = 255
/** RESTORE runs in parts for payloads of at least this size, which can hold over 100,000 elements when compressed. */
const SPLIT_PAYLOAD_BYTES_MIN = 2_048

export const restore = guarded((transaction, args: readonly ByteString[]) => {
  const target = openTarget(transaction, args)
  const value = withoutPauses(decode(args[3] as ByteString, target))
  if (value?.kind === 'error') return value
  if (value === null) return deleteKey(transaction, target.entry)
  storeValue(transaction, target.entry, value, target.expireMs)
  return announce(transaction, target.entry)
})

export function splitRestore(args: readonly ByteString[]): Parts | null {
  return (args[3] as ByteString).length < SPLIT_PAYLOAD_BYTES_MIN ? null : restoreInParts(args)
}

function* restoreInParts(args: readonly ByteString[]): Parts {
  const key = args[1] as ByteString
  let target!: Target
  yield guarded((transaction) => {
    target = openTarget(transaction, args)
    return null
  })
  const value = yield* decode(args[3] as ByteString, target)
  if (value?.kind === 'error') return value
  if (value !== null) yield* storeInParts(key, value, target.expireMs)
  const finish = value === null ? deleteKey : announce
  return yield guarded((transaction) => finish(transaction, openKey(transaction, key)))
}

type Target = {
  readonly entry: KeyEntry
  readonly expireMs: number
  readonly timeMs: number
  /** `timeMs` as wall time, in which the payload states its times. */
  readonly wallMs: number
  readonly machineVersion: number
  readonly maxValueBytes: number
  readonly memory: MemoryLimits | undefined
}

function openTarget(transaction: KvTransaction, args: readonly ByteString[]): Target {
  const options = readOptions(args)
  if ('kind' in options) fail(options)
  const opened = transaction.open(args[1] as ByteString)
  loaded(transaction.lastRevision())
  const entry = loaded(opened)
  if (!options.mayReplace && entry.live !== null) fail(BUSY_KEY)
  const { machineVersion, limits } = transaction
  const expireMs = readExpiry(args[2] as ByteString, expiryBaseMs(options.isAbsolute, transaction))
  if (typeof expireMs !== 'number') fail(expireMs)
  return {
    entry,
    expireMs,
    timeMs: transaction.timeMs,
    wallMs: toWallMs(transaction.timeMs, transaction),
    machineVersion,
    maxValueBytes: limits.maxValueBytes,
    memory: limits.memory,
  }
}

/** Null if the key, or every field of a hash, has already expired. */
function* decode(
  payload: ByteString,
  { machineVersion, maxValueBytes, memory, expireMs, timeMs, wallMs }: Target,
): Pausing<DumpedValue | ErrorReply | null> {
  const isCurrent = machineVersion >= FEATURE_VERSIONS.aggregates
  if (!(yield* checkIntact(payload, isCurrent))) return BAD_CHECKSUM
  if (!isCurrent && !isStringOrHash(payload)) return BAD_DATA
  if (machineVersion < FEATURE_VERSIONS.fieldExpiry && isExpiringHash(payload)) return FIELD_EXPIRY
  const value = yield* decodeDump(
    payload,
    maxValueBytes,
    isCurrent ? DUMP_ELEMENTS_MAX : Number.POSITIVE_INFINITY,
    memory?.writeBytesMax,
  )
  if (value === null) return BAD_DATA
  if (value === 'tooLong') return STRING_TOO_LONG
  if (value === 'noMemory') return MEMORY_LIMIT_EXCEEDED
  if (value === 'tooMany') return TOO_MANY_ELEMENTS
  if (value === 'tooSimilar') return TOO_MANY_SIMILAR
  if ((yield* longestValue(value)) > maxValueBytes) return STRING_TOO_LONG
  return expireMs !== NO_EXPIRY && expireMs <= timeMs ? null : yield* withoutExpiredFields(value, wallMs)
}

function deleteKey(transaction: KvTransaction, entry: KeyEntry): Reply {
  if (entry.live !== null) transaction.notify('g', 'del', entry)
  transaction.removeRecord(entry)
  return OK
}

function announce(transaction: KvTransaction, entry: KeyEntry): Reply {
  transaction.notify('g', 'restore', entry)
  return OK
}

type Options = { readonly mayReplace: boolean; readonly isAbsolute: boolean }

function readOptions(args: readonly ByteString[]): Options | ErrorReply {
  let mayReplace = false
  let isAbsolute = false
  let hasIdleTime = false
  let hasFrequency = false
  for (let index = 4; index < args.length; index++) {
    const option = (args[index] as ByteString).toLowerCase()
    const following = args[index + 1]
    if (option === 'replace') mayReplace = true
    else if (option === 'absttl') isAbsolute = true
    else if (option === 'idletime' && following !== undefined && !hasFrequency) {
      const seconds = parseInteger(following)
      if (seconds === null) return NOT_AN_INTEGER
      if (seconds < 0) return BAD_IDLE_TIME
      hasIdleTime = true
      index++
    } else if (option === 'freq' && following !== undefined && !hasIdleTime) {
      const frequency = parseInteger(following)
      if (frequency === null) return NOT_AN_INTEGER
      if (frequency < 0 || frequency > FREQUENCY_MAX) return BAD_FREQUENCY
      hasFrequency = true
      index++
    } else return SYNTAX_ERROR
  }
  return { mayReplace, isAbsolute }
}

function readExpiry(text: ByteString, baseMs: number): number | ErrorReply {
  const ttlMs = parseInteger(text)
  if (ttlMs === null) return NOT_AN_INTEGER
  if (ttlMs < 0) return BAD_TTL
  if (ttlMs === 0) return NO_EXPIRY
  const expireMs = Number(ttlMs) + baseMs
  return Number.isSafeInteger(expireMs) ? expireMs : BAD_TTL
}
