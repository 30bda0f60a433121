/** Interprets the properties of tables and databases, which the catalog stores as strings. */

import { EXPIRY_FIELD_PROPERTY, expiryFieldOf } from '../catalog/row-life.ts'
import type { Properties, Table } from '../catalog/tables.ts'
import { RequestError } from '../refusals/request-error.ts'
import { abbreviationProblem, isTimeZone, UTC } from '../values/time-zone.ts'

/** Values that leave a property disabled. */
export const DISABLED_VALUES = new Set(['', '0', '-1', '__default_resource_group', 'false'])
export const TRUE_TEXT = /^(true|t|1)$/i

export function isEnabled(properties: Properties, name: string): boolean {
  return TRUE_TEXT.test(properties[name] ?? '')
}

export function timeZoneOf({ timezone = '' }: Properties): string {
  return timezone === '' || DISABLED_VALUES.has(timezone.toLowerCase()) ? UTC : checkTimeZone(timezone)
}

/** Whether the properties name a `ttl_field`. Throws unless it is a Timestamptz field. */
export function checkExpiryField(table: Pick<Table, 'schema' | 'properties'>): boolean {
  const name = table.properties[EXPIRY_FIELD_PROPERTY] ?? ''
  if (DISABLED_VALUES.has(name.toLowerCase())) return false
  if (expiryFieldOf(table) !== null) return true
  throw new RequestError(
    'parameterInvalid',
    `${EXPIRY_FIELD_PROPERTY} must name a Timestamptz field, not '${name}'`,
  )
}

/** Checks a zone that a Milvus client names. Like Milvus, it accepts only the abbreviations that the IANA database has. */
export function refuseAbbreviation(name: string): void {
  const problem = /^(CET|EET|EST|HST|MET|MST|WET)$/.test(name) ? null : abbreviationProblem(name)
  if (problem !== null) throw new RequestError('parameterInvalid', problem)
}

export function checkTimeZone(name: string): string {
  if (name.toUpperCase() === UTC) return UTC
  if (isTimeZone(name)) return name
  throw new RequestError(
    'parameterInvalid',
    `unknown timezone '${name}'; use an IANA name such as Asia/Tokyo`,
  )
}
