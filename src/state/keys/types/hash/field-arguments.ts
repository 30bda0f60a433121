/** The arguments of the commands with a FIELDS clause. The error texts are those of Redis 8. */

import type { ByteString } from '../../../../base/bytes.ts'
import { toWallMs } from '../../../../base/clock-offset.ts'
import { invalidExpireTime, wrongArity } from '../../errors.ts'
import { type ExpireUnit, expireUnitOf, expiryBaseMs, type Now } from '../../expire-time.ts'
import { type ErrorReply, error } from '../../reply.ts'
import { integer, integerFrom } from '../aggregate/arguments.ts'
import { fail } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'

/** The latest field expiry that Redis accepts, in the year 4199. */
const EXPIRE_MS_MAX = 2 ** 46 - 1
const FIELD_COUNT_MAX = 2 ** 31 - 1
const EXPIRE_CONDITIONS: ReadonlySet<string> = new Set(['nx', 'xx', 'gt', 'lt'])

const NEGATIVE_TIME = error('ERR invalid expire time, must be >= 0')
const MISSING_TIME = error('ERR missing expire time')
const MISPLACED_FIELDS = error('ERR Mandatory argument FIELDS is missing or not at the right position')
const MISSING_FIELDS = error('ERR missing FIELDS argument')
const REPEATED_FIELDS = error('ERR FIELDS keyword specified multiple times')
const EMPTY_FIELDS = error('ERR FIELDS requires at least numfields and one field argument')
const TOO_FEW_FIELDS = error('ERR wrong number of arguments')
const COUNT_MISMATCH = error('ERR The `numfields` parameter must match the number of arguments')
const COUNT_NOT_POSITIVE = error('ERR Number of fields must be a positive integer')
const BAD_EXPIRE_COUNT = error('ERR Parameter `numFields` should be greater than 0')
const BAD_ACCESS_COUNT = error('ERR invalid number of fields')
const SEVERAL_CONDITIONS = error('ERR Multiple condition flags specified')
const FXX_WITH_FNX = error('ERR Only one of FXX or FNX arguments can be specified')

type Words = readonly ByteString[]

/** `key FIELDS count field …` */
export function parseFields(args: Args): Words {
  if (args[2].toLowerCase() !== 'fields') fail(MISPLACED_FIELDS)
  return integerFrom(1, args[3], COUNT_NOT_POSITIVE) === args.length - 4
    ? args.slice(4)
    : fail(COUNT_MISMATCH)
}

type ExpireArguments = {
  readonly fields: Words
  readonly expireMs: number
  readonly condition: string | null
}

/** The HEXPIRE family. The condition may precede or follow the fields. */
export function parseExpire(args: Args, now: Now): ExpireArguments {
  const unit = { isSeconds: !args[0].startsWith('hp'), isAbsolute: args[0].endsWith('at') }
  const expireMs = parseTime(args[0], args[2], unit, now)
  let fields: Words | null = null
  const conditions = new Set<string>()
  for (let at = 3; at < args.length; at++) {
    const option = (args[at] as ByteString).toLowerCase()
    if (option === 'fields') {
      if (fields !== null) fail(REPEATED_FIELDS)
      if (at + 2 >= args.length) fail(EMPTY_FIELDS)
      fields = clauseAt(args, at, 1, BAD_EXPIRE_COUNT)
      at += 1 + fields.length
    } else if (EXPIRE_CONDITIONS.has(option)) conditions.add(option)
    else fail(unknownArgument(args[at] as ByteString))
  }
  if (fields === null) fail(MISSING_FIELDS)
  if (conditions.size > 1) fail(SEVERAL_CONDITIONS)
  return { fields, expireMs, condition: [...conditions][0] ?? null }
}

type AccessArguments = {
  /** Fields for HGETEX, fields and values for HSETEX. */
  readonly words: Words
  readonly expiry: number | 'persist' | 'keepttl' | null
  readonly condition: 'fnx' | 'fxx' | null
}

/** HGETEX and HSETEX. The options may precede or follow the fields. */
export function parseAccess(args: Args, now: Now): AccessArguments {
  const isSet = args[0] === 'hsetex'
  const keyword = isSet ? 'keepttl' : 'persist'
  let words: Words | null = null
  let expiry: AccessArguments['expiry'] = null
  let condition: AccessArguments['condition'] = null
  for (let at = 2; at < args.length; at++) {
    const option = (args[at] as ByteString).toLowerCase()
    const unit = expireUnitOf(option)
    if (option === 'fields') {
      if (words !== null) fail(REPEATED_FIELDS)
      if (at + 1 === args.length) fail(wrongArity(args[0]))
      words = clauseAt(args, at, isSet ? 2 : 1, BAD_ACCESS_COUNT)
      at += 1 + words.length
    } else if (unit !== null || option === keyword) {
      if (expiry !== null)
        fail(
          error(`ERR Only one of EX, PX, EXAT, PXAT or ${keyword.toUpperCase()} arguments can be specified`),
        )
      expiry = unit === null ? keyword : parseTime(args[0], args[++at] ?? fail(MISSING_TIME), unit, now)
    } else if (isSet && (option === 'fnx' || option === 'fxx')) {
      if (condition !== null) fail(FXX_WITH_FNX)
      condition = option
    } else fail(unknownArgument(args[at] as ByteString))
  }
  return { words: words ?? fail(MISSING_FIELDS), expiry, condition }
}

/** The words of the FIELDS clause at index `at`, `width` for each field. */
function clauseAt(args: Args, at: number, width: number, badCount: ErrorReply): Words {
  const count = integerFrom(1, args[at + 1] as ByteString, badCount)
  if (count > FIELD_COUNT_MAX) fail(badCount)
  const end = at + 2 + width * count
  return end > args.length ? fail(TOO_FEW_FIELDS) : args.slice(at + 2, end)
}

function parseTime(name: string, text: ByteString, unit: ExpireUnit, now: Now): number {
  const value = integer(text)
  if (value < 0) fail(NEGATIVE_TIME)
  const expireMs = value * (unit.isSeconds ? 1000 : 1) + expiryBaseMs(unit.isAbsolute, now)
  return toWallMs(expireMs, now) > EXPIRE_MS_MAX ? fail(invalidExpireTime(name)) : expireMs
}

function unknownArgument(word: ByteString): ErrorReply {
  return error(`ERR unknown argument: ${word.slice(0, 128).replaceAll(/[\r\n]/g, ' ')}`)
}
