/** RESTORE key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency] */

import type { ByteString } from '../../../../base/bytes.ts'
import type { KvCommandSpec } from '../../../command-spec.ts'
import { hasFieldExpiry, isIntact, isStringOrHash, readDump } from '../../../dump/dump-reader.ts'
import { DUMP_ELEMENTS_MAX, SIMILAR_NAMES } from '../../../dump/rdb-input.ts'
import { checkValueSizes, storeValue } from '../../../dump/store-value.ts'
import { NOT_AN_INTEGER, STRING_TOO_LONG, SYNTAX_ERROR } from '../../../errors.ts'
import { parseInteger } from '../../../integers.ts'
import { NO_EXPIRY } from '../../../record.ts'
import { type ErrorReply, error, OK, type Reply } from '../../../reply.ts'
import { COLLECTIONS_VERSION } from '../../collection/collection-key.ts'
import { guarded } from '../../collection/control-flow.ts'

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

export const restoreCommand: KvCommandSpec = {
  info: {
    name: 'restore',
    arity: -4,
    flags: ['write', 'denyoom'],
    keys: { first: 1, last: 1, step: 1 },
    categories: ['@keyspace', '@dangerous'],
    docs: {
      summary: 'Creates a key from a DUMP payload of Holdfast, Redis 6.2 to 8 or Valkey.',
      since: '2.6.0',
      group: 'generic',
      complexity: 'O(N) in the size of the value',
    },
  },
  execute: guarded((transaction, args: readonly ByteString[]) => {
    const options = readOptions(args)
    if ('kind' in options) return options
    const entry = transaction.open(args[1] as ByteString)
    const version = transaction.lastRevision()
    if (entry === undefined || version === undefined) return undefined
    if (!options.mayReplace && entry.live !== null) return BUSY_KEY
    const expireMs = readExpiry(args[2] as ByteString, options.isAbsolute, transaction.timeMs)
    if (typeof expireMs !== 'number') return expireMs
    const payload = args[3] as ByteString
    const isCurrent = transaction.machineVersion >= COLLECTIONS_VERSION
    if (!isIntact(payload, isCurrent)) return BAD_CHECKSUM
    if (!isCurrent && !isStringOrHash(payload)) return BAD_DATA
    if (hasFieldExpiry(payload)) return FIELD_EXPIRY
    const elementsMax = isCurrent ? DUMP_ELEMENTS_MAX : Number.POSITIVE_INFINITY
    const value = readDump(payload, transaction.limits.maxValueBytes, elementsMax)
    if (value === null) return BAD_DATA
    if (value === 'tooLong') return STRING_TOO_LONG
    if (value === 'tooMany') return TOO_MANY_ELEMENTS
    if (value === 'tooSimilar') return TOO_MANY_SIMILAR
    checkValueSizes(transaction, value)
    if (expireMs !== NO_EXPIRY && expireMs <= transaction.timeMs) {
      if (entry.live !== null) transaction.notify('g', 'del', entry)
      transaction.removeRecord(entry)
    } else {
      storeValue(transaction, entry, value, expireMs)
      transaction.notify('g', 'restore', entry)
    }
    return OK satisfies Reply
  }),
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

function readExpiry(text: ByteString, isAbsolute: boolean, timeMs: number): number | ErrorReply {
  const ttlMs = parseInteger(text)
  if (ttlMs === null) return NOT_AN_INTEGER
  if (ttlMs < 0) return BAD_TTL
  if (ttlMs === 0) return NO_EXPIRY
  const expireMs = Number(ttlMs) + (isAbsolute ? 0 : timeMs)
  return Number.isSafeInteger(expireMs) ? expireMs : BAD_TTL
}
