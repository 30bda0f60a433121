/** The `timezone` and `time_fields` parameters of a query or search. */
import { isTimeZone, UTC } from '../collections/filter/time-zone.ts'
import type { Parameters } from './parameters.ts'
import { MilvusError } from './status.ts'
import { TIME_PARTS, type TimePart } from './timestamps.ts'

export type TimeFormat = {
  /** For returned timestamps, and for times without an offset in filters. */
  readonly zone: string
  /** If not empty, each timestamp is returned as an array of these parts. */
  readonly parts: readonly TimePart[]
}

export function decodeTimeFormat({ text }: Parameters, defaultZone: string): TimeFormat {
  const zone = text('timezone')
  const names = (text('time_fields') ?? '')
    .toLowerCase()
    .split(/[\s,]+/)
    .filter(Boolean)
  const parts = names.flatMap((name) => TIME_PARTS.filter((part) => part === name))
  if (parts.length < names.length || parts.length > TIME_PARTS.length)
    throw new MilvusError(
      'parameterInvalid',
      `the parameter time_fields must list some of ${TIME_PARTS.join(', ')}, not '${text('time_fields')}'`,
    )
  return { zone: zone === null ? defaultZone : checkTimeZone(zone), parts }
}

export function checkTimeZone(name: string): string {
  if (name.toUpperCase() === UTC) return UTC
  if (isTimeZone(name)) return name
  throw new MilvusError('parameterInvalid', `unknown timezone '${name}'; use an IANA name such as Asia/Tokyo`)
}
