/** Parses the spellings of dates, arrays and bytes that are unambiguous only because the field declares its type. */
import { Buffer } from 'node:buffer'
import { expected } from '../../../state/tables/values/bad-value.ts'
import { fromBase64, toBase64 } from '../../../state/tables/values/bytes-fields.ts'
import { formatTimestamp, isTimestamp, parseTimestamp } from '../../../state/tables/values/timestamps.ts'

const MONTHS = 'january february march april may june july august september october november december'.split(
  ' ',
)
/** 01/02/2024 is absent, because its month depends on the writer's locale. */
const DAYS = [
  /^(?<year>\d{4})[-/.](?<month>\d\d?)[-/.](?<day>\d\d?)/,
  /^(?:[a-z]{3,9},? )?(?<day>\d\d?)(?:st|nd|rd|th|\.)?[- ](?<month>[a-z]{3,9})[.,]?[- ](?<year>\d{4})/i,
  /^(?:[a-z]{3,9},? )?(?<month>[a-z]{3,9})\.? (?<day>\d\d?)(?:st|nd|rd|th)?,? (?<year>\d{4})/i,
]
const TIME =
  /^(?:T|,? )(\d\d?)(:\d\d(?::\d\d(?:\.\d+)?)?)\s?([AP]M)? ?(Z|UTC|GMT)?(?:([+-])(\d\d)(?::?(\d\d)(?::([0-5]\d))?)?)?$/i
const ARRAY_ITEM = /(?:"([^"\\]*(?:\\.[^"\\]*)*)"|([^ \t\n"\\{},]+))(?:,|\}$)/gsy

/** Rewrites a date as ISO 8601. Other text is returned unchanged, so that the error quotes it. */
export function toIsoDate(given: string): string {
  const text = given.trim()
  const date = DAYS.find((form) => form.test(text))?.exec(text)
  const time = date && TIME.exec(text.slice(date[0].length) || ' 0:00')
  if (!date || !time) return given
  const { year, month = '', day = '' } = date.groups ?? {}
  const [, hour, rest, half, utc, sign, offsetHours, offsetMinutes = '00', offsetSeconds] = time
  if (half !== undefined && Number(hour) > 12) return given
  const pad = (part: number): string => String(part).padStart(2, '0')
  const monthNumber = Number(month) || 1 + MONTHS.findIndex((name) => name.startsWith(month.toLowerCase()))
  const hours = half === undefined ? Number(hour) : (Number(hour) % 12) + (/p/i.test(half) ? 12 : 0)
  const zone = sign === undefined ? (utc === undefined ? '' : 'Z') : `${sign}${offsetHours}:${offsetMinutes}`
  const iso = `${year}-${pad(monthNumber)}-${pad(Number(day))}T${pad(hours)}${rest}${zone}`
  const microseconds = parseTimestamp(iso)
  if (microseconds === null) return given
  if (offsetSeconds === undefined) return iso
  // PostgreSQL prints the local mean time of dates before standard time zones, such as +00:53:28.
  const exact = microseconds - BigInt(`${sign}${offsetSeconds}000000`)
  return isTimestamp(exact) ? formatTimestamp(exact) : given
}

/** The items of a one-dimensional array as PostgreSQL prints it, such as {news,"a b",NULL}. Null for other text. */
export function parsePostgresArray(text: string): (string | null)[] | null {
  if (text === '{}') return []
  const items = text.startsWith('{') ? [...text.slice(1).matchAll(ARRAY_ITEM)] : []
  if (items.at(-1)?.[0].endsWith('}') !== true) return null
  return items.map(
    ([, quoted, bare = '']) => quoted?.replace(/\\(.)/gs, '$1') ?? (bare === 'NULL' ? null : bare),
  )
}

/** The value of a bytes field, in the base64 that the Milvus API carries. Throws `BadValue`. */
export function toBase64Value(value: unknown, notify: (message: string) => void): string {
  if (value instanceof Uint8Array) return toBase64(value)
  if (typeof value === 'string') {
    if (value.length % 2 === 0 && /^\\x[\da-fA-F]*$/.test(value))
      return toBase64(Buffer.from(value.slice(2), 'hex'))
    if (fromBase64(Buffer.from(value)) !== null) {
      if (value !== '') notify('text is decoded as base64; hexadecimal needs the prefix \\x')
      return value
    }
  }
  throw expected('bytes, padded base64, or hexadecimal such as \\x00ff', value)
}
