/**
 * Converts expiry arguments (seconds or milliseconds, from now or since 1970) into logical time,
 * with Redis' errors.
 *
 * Redis stores 64-bit times and Holdfast 53 bits (until the year 287,396). A later time that Redis accepts is
 * clamped from cluster version 3, and refused before it.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { type HasClockOffset, toLogicalMs } from '../../base/clock-offset.ts'
import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import { invalidExpireTime, NOT_AN_INTEGER } from './errors.ts'
import { parseInteger, type RedisInteger } from './numbers/integers.ts'
import type { ErrorReply } from './reply.ts'

const TIME_MIN = -0x8000_0000_0000_0000n
const FAR_PAST_MS = -Number.MAX_SAFE_INTEGER
const FAR_FUTURE_MS = Number.MAX_SAFE_INTEGER

export type Now = HasClockOffset & { readonly timeMs: number; readonly machineVersion: number }

export type ExpireUnit = {
  readonly isSeconds: boolean
  readonly isAbsolute: boolean
}

/** Maps a lower-case expiry option of SET or GETEX to its unit. */
export function expireUnitOf(option: string): ExpireUnit | null {
  switch (option) {
    case 'ex':
      return { isSeconds: true, isAbsolute: false }
    case 'px':
      return { isSeconds: false, isAbsolute: false }
    case 'exat':
      return { isSeconds: true, isAbsolute: true }
    case 'pxat':
      return { isSeconds: false, isAbsolute: true }
    default:
      return null
  }
}

/** For SET and GETEX: the time must be above 0. */
export function parsePositiveExpireMs(
  text: ByteString,
  unit: ExpireUnit,
  now: Now,
  commandName: string,
): number | ErrorReply {
  const value = parseInteger(text)
  if (value === null) return NOT_AN_INTEGER
  if (value <= 0) return invalidExpireTime(commandName)
  return absoluteMs(value, unit, now) ?? invalidExpireTime(commandName)
}

/** For the EXPIRE family: a time in the past, even a negative one, means "delete now". */
export function parseExpireMs(
  text: ByteString,
  unit: ExpireUnit,
  now: Now,
  commandName: string,
): number | ErrorReply {
  const value = parseInteger(text)
  if (value === null) return NOT_AN_INTEGER
  return absoluteMs(value, unit, now) ?? invalidExpireTime(commandName)
}

/** The logical time from which an expiry argument counts: that of the Unix epoch, or the present. */
export function expiryBaseMs(isAbsolute: boolean, now: Now): number {
  return isAbsolute ? toLogicalMs(0, now) : now.timeMs
}

function absoluteMs(value: RedisInteger, unit: ExpireUnit, now: Now): number | null {
  const { timeMs, machineVersion } = now
  assert(Number.isSafeInteger(timeMs) && timeMs >= 0)
  if (typeof value === 'number') {
    const milliseconds = unit.isSeconds ? value * 1000 : value
    const absolute = milliseconds + expiryBaseMs(unit.isAbsolute, now)
    if (Number.isSafeInteger(absolute)) return absolute
  }
  const milliseconds = unit.isSeconds ? BigInt(value) * 1000n : BigInt(value)
  if (milliseconds < 0n) return milliseconds >= TIME_MIN ? FAR_PAST_MS : null
  const fits = milliseconds + (unit.isAbsolute ? 0n : BigInt(timeMs)) < -TIME_MIN
  return fits && machineVersion >= FEATURE_VERSIONS.expiryClamp ? FAR_FUTURE_MS : null
}
