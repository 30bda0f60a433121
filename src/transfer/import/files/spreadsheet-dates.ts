/** Reads the dates whose meaning depends on the locale or the workbook that wrote them, as `--date-format` directs. */
import { BadValue, expected, showValue } from '../../../state/tables/values/bad-value.ts'
import { formatTimestamp, isTimestamp, parseTimestamp } from '../../../state/tables/values/timestamps.ts'
import { toIsoDate } from './declared-text.ts'

const LOCAL_DAY = /^(\d\d?)([-/.]) ?(\d\d?)\2 ?(\d{4}|\d\d)(?!\d)/
/** At least three digits exclude the grouped 45,325, and the days that Excel miscounts before March 1900. */
const SERIAL = /^[1-9]\d{2,6}([.,]\d+)?$/
/** The serial number of 1 January 1970. */
const UNIX_EPOCHS: Readonly<Record<string, number>> = { excel: 25_569, 'excel-1904': 24_107 }
const DAY_MS = 86_400_000
/** Excel reads lower two-digit years as those of this century. */
const PIVOT_YEAR = 30

/** Returns ISO 8601, or null for another kind of text. Throws `BadValue` if no format applies. */
export function fromSpreadsheetDate(
  text: string,
  formats: readonly string[],
  notify: (message: string) => void,
): string | null {
  if (SERIAL.test(text)) return fromSerial(text, formats)
  const [date, first, , second, year = ''] = LOCAL_DAY.exec(text) ?? []
  if (date === undefined) return null
  const order = formats.find((format) => !(format in UNIX_EPOCHS))
  if (order === undefined)
    throw new BadValue(
      `the order of day and month in dates such as ${showValue(text)} is ambiguous; pass --date-format dmy or --date-format mdy`,
    )
  const [day, month] = order === 'dmy' ? [first, second] : [second, first]
  if (year.length === 2) notify('two-digit years are read as 1930 to 2029')
  const iso = toIsoDate(
    `${year.padStart(4, Number(year) < PIVOT_YEAR ? '20' : '19')}-${month}-${day}${text.slice(date.length)}`,
  )
  if (parseTimestamp(iso) === null) throw expected(`a date in the format ${order}`, text)
  return iso
}

function fromSerial(text: string, formats: readonly string[]): string | null {
  const epoch = formats.map((format) => UNIX_EPOCHS[format]).find(Boolean)
  if (epoch === undefined)
    throw new BadValue(
      `the number ${text} is ambiguous as a date; if it counts a spreadsheet's days since 1900 or 1904, pass --date-format excel or --date-format excel-1904`,
    )
  const microseconds = 1_000n * BigInt(Math.round((Number(text.replace(',', '.')) - epoch) * DAY_MS))
  // Like a date in text, a serial number has no time zone.
  return isTimestamp(microseconds) ? formatTimestamp(microseconds).replace('Z', '') : null
}
