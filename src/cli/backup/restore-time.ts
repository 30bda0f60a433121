/** Parses the `--at` flag, and prints times in a form that it accepts. */
import { storageError } from '../../base/errors/errors.ts'

const ISO_8601 =
  /^(\d{4}-\d{2}-\d{2})(?:[T ](\d{2}):(\d{2})(?::(\d{2})(?:[.,](\d+))?)?)? ?(Z|UTC|[+-]\d{2}(?::?\d{2})?)?$/i

export type ParsedTime = {
  readonly atMs: number
  /** The time zone that was assumed because the text names none. */
  readonly assumedZone: string | null
}

/** Follows `Date.parse`: without a zone, a date alone is UTC and a date with a time is local. */
export function parseTime(text: string): ParsedTime {
  const [, date, hours, minutes = '00', seconds = '00', fraction = '', zone] =
    ISO_8601.exec(text.trim()) ?? []
  const hasZone =
    date === undefined ? /\b(GMT|UTC?|[ECMP][SD]T)\b|Z$|[+-]\d{4}$/i.test(text) : zone !== undefined
  const isUtcDate = date !== undefined && hours === undefined && zone === undefined
  const time = `${hours ?? '00'}:${minutes}:${seconds}.${fraction.padEnd(3, '0').slice(0, 3)}`
  const atMs = Date.parse(date === undefined ? text : `${date}T${time}${isUtcDate ? 'Z' : offsetOf(zone)}`)
  // Validate the date, because `Date.parse` reads "5" as a month of 2001, and February 30 as March 2.
  const isPlausible =
    date === undefined ? /\d{4}/.test(text) : new Date(`${date}T00:00Z`).toJSON()?.startsWith(date)
  if (Number.isNaN(atMs) || !isPlausible) {
    throw storageError('invalidConfiguration', {
      message: `--at ${text} is not a timestamp; use the form 2026-12-17T18:00:00Z`,
      hint: 'An offset such as +01:00 may replace the Z. Without either, the time is local.',
    })
  }
  const localZone = Intl.DateTimeFormat().resolvedOptions().timeZone
  return { atMs, assumedZone: hasZone ? null : isUtcDate ? 'UTC' : localZone }
}

function offsetOf(zone: string | undefined): string {
  if (zone === undefined) return ''
  if (!/^[+-]/.test(zone)) return 'Z'
  const digits = zone.slice(1).replace(':', '').padEnd(4, '0')
  return `${zone[0]}${digits.slice(0, 2)}:${digits.slice(2)}`
}

export function showExactTime(atMs: number): string {
  return new Date(atMs).toISOString()
}
