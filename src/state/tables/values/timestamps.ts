/**
 * Converts Timestamptz values between the strings that clients use and microseconds since 1970. A string
 * without an offset is a wall-clock time in the given zone.
 *
 * Failure model: `parseTimestamp` returns null unless the string is a valid time in the years 1 to 9999.
 */
import { UTC, wallClockOffsetMs, zoneOffsetMs } from './time-zone.ts'

export const TIME_PARTS = ['year', 'month', 'day', 'hour', 'minute', 'second', 'microsecond'] as const
export type TimePart = (typeof TIME_PARTS)[number]

const PATTERN =
  /^(\d{4})-(\d\d)-(\d\d)(?:[T ](\d\d):(\d\d)(?::(\d\d)(?:\.(\d{1,9}))?)?)?\s*(?:(Z)|([+-])(\d\d):?(\d\d))?$/i

const MICROSECONDS_PER_MS = 1_000n
const MICROSECONDS_PER_DAY = 86_400e6
const TWO_DIGITS = Array.from({ length: 60 }, (_, value) => String(value).padStart(2, '0'))
const MIN_MICROSECONDS = -62_135_596_800_000_000n
const MAX_MICROSECONDS = 253_402_300_799_999_999n

export function parseTimestamp(text: string, zone: string = UTC): bigint | null {
  const match = PATTERN.exec(text.trim())
  if (match === null) return null
  const [
    ,
    year,
    month,
    day,
    hour = '0',
    minute = '0',
    second = '0',
    fraction = '',
    utcMark,
    sign,
    ahead,
    minutesAhead,
  ] = match
  const local = calendarMs([year, month, day, hour, minute, second].map(Number))
  if (local === null || Number(ahead ?? 0) > 23 || Number(minutesAhead ?? 0) > 59) return null
  const offsetMinutes = Number(ahead ?? 0) * 60 + Number(minutesAhead ?? 0)
  const givenOffsetMs = (sign === '-' ? -offsetMinutes : offsetMinutes) * 60_000
  const wallMs = local - ((utcMark ?? sign) === undefined ? wallClockOffsetMs(zone, local) : givenOffsetMs)
  const microseconds = BigInt(wallMs) * MICROSECONDS_PER_MS + BigInt(fraction.padEnd(6, '0').slice(0, 6))
  return isTimestamp(microseconds) ? microseconds : null
}

/** Whether the text has a time of day but no UTC offset, so that its instant depends on a time zone. */
export function lacksOffset(text: string): boolean {
  const match = PATTERN.exec(text.trim())
  return match?.[4] !== undefined && (match[8] ?? match[9]) === undefined
}

export function isTimestamp(microseconds: bigint): boolean {
  return microseconds >= MIN_MICROSECONDS && microseconds <= MAX_MICROSECONDS
}

/** RFC 3339 with the zone's offset, and as many digits of the second as needed. */
export function formatTimestamp(microseconds: bigint | number, zone: string = UTC): string {
  if (zone === UTC && Number.isSafeInteger(Number(microseconds))) return formatUtc(Number(microseconds))
  const { wallClock, rest, offsetMinutes } = inZone(BigInt(microseconds), zone)
  const fraction = String(rest).padStart(6, '0').replace(/0+$/, '')
  const ahead = Math.abs(offsetMinutes)
  const digits = [Math.floor(ahead / 60), ahead % 60].map((part) => String(part).padStart(2, '0')).join(':')
  const offset = ahead === 0 ? 'Z' : `${offsetMinutes < 0 ? '-' : '+'}${digits}`
  return `${wallClock}${fraction === '' ? '' : `.${fraction}`}${offset}`
}

/** Formatting a `Date` is slow, and consecutive values are often of the same day. */
let lastDay = { start: 0, text: '1970-01-01T' }

function formatUtc(microseconds: number): string {
  const ofDay = ((microseconds % MICROSECONDS_PER_DAY) + MICROSECONDS_PER_DAY) % MICROSECONDS_PER_DAY
  const start = microseconds - ofDay
  // oxlint-disable-next-line no-restricted-globals -- only as a calendar
  if (start !== lastDay.start) lastDay = { start, text: new Date(start / 1_000).toISOString().slice(0, 11) }
  const seconds = Math.floor(ofDay / 1e6)
  const time = `${TWO_DIGITS[Math.floor(seconds / 3_600)]}:${TWO_DIGITS[Math.floor(seconds / 60) % 60]}:${TWO_DIGITS[seconds % 60]}`
  // The leading 1 keeps the leading zeros of the fraction.
  let fraction = 1e6 + (ofDay - 1e6 * seconds)
  while (fraction % 10 === 0) fraction /= 10
  return `${lastDay.text}${time}${fraction === 1 ? '' : `.${String(fraction).slice(1)}`}Z`
}

export function timestampParts(
  microseconds: bigint,
  zone: string,
  parts: readonly TimePart[],
): readonly bigint[] {
  const { wallClock, rest } = inZone(microseconds, zone)
  const values = [...wallClock.split(/[-T:]/).map(BigInt), rest]
  return parts.map((part) => values[TIME_PARTS.indexOf(part)] as bigint)
}

/**
 * Converts an instant to wall-clock time in `zone`. The offset is rounded to whole minutes, as RFC 3339 requires. A time
 * whose local year would be negative or have five digits stays in UTC.
 */
function inZone(
  microseconds: bigint,
  zone: string,
): { wallClock: string; rest: bigint; offsetMinutes: number } {
  const rest = ((microseconds % 1_000_000n) + 1_000_000n) % 1_000_000n
  const instantMs = Number((microseconds - rest) / MICROSECONDS_PER_MS)
  const offsetMinutes = Math.round(zoneOffsetMs(zone, instantMs) / 60_000)
  // oxlint-disable-next-line no-restricted-globals -- only as a calendar
  const text = new Date(instantMs + offsetMinutes * 60_000).toISOString()
  if (/^[+-]/.test(text) && zone !== UTC) return inZone(microseconds, UTC)
  return { wallClock: text.slice(0, 19), rest, offsetMinutes }
}

/** Null when there is no such day or time of day. */
function calendarMs(parts: readonly number[]): number | null {
  const [year = 0, month = 0, day = 0, hour = 0, minute = 0, second = 0] = parts
  if (hour > 23 || minute > 59 || second > 59) return null
  // oxlint-disable-next-line no-restricted-globals -- only as a calendar
  const date = new Date(0)
  date.setUTCFullYear(year, month - 1, day)
  if (date.getUTCMonth() !== month - 1 || date.getUTCDate() !== day) return null
  return date.setUTCHours(hour, minute, second, 0)
}

export type TimeFormat = {
  /** For returned timestamps, and for times without an offset in filters. */
  readonly zone: string
  /** If not empty, each timestamp is returned as an array of these parts. */
  readonly parts: readonly TimePart[]
}
