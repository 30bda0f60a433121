/**
 * Properties of collections and databases. Holdfast applies the properties that it supports, stores those that only tune
 * Milvus' internals, and rejects those that it cannot ignore without changing what clients see.
 */
import type { Collection, Properties } from '../collections/catalog/collections.ts'
import { EXPIRY_FIELD_PROPERTY, expiryFieldOf } from '../collections/catalog/row-life.ts'
import { UTC } from '../collections/filter/time-zone.ts'
import type { KeyValue } from './messages.ts'
import { MilvusError } from './status.ts'
import { checkTimeZone } from './time-format.ts'

/** Values that leave a property disabled. */
const NOTHING = new Set(['', '0', '-1', '__default_resource_group', 'false'])
const FLAG =
  /^(mmap\.enabled|lazyload\.enabled|dynamicfield\.enabled|partitionkey\.isolation|allow_insert_auto_id|collection\.autocompaction\.enabled)$/
const TRUE = /^(true|t|1)$/i
const FALSE = /^(false|f|0|)$/i

const REFUSED: readonly (readonly [name: RegExp, instead: string])[] = [
  [/^namespace\.enabled$/, 'use a partition key'],
  [/^cipher\.(enabled|key)$/, 'encrypt the disk'],
  [/resource_groups$/, 'the cluster places replicas itself'],
  [/\.force\.deny\./, 'reads and writes cannot be denied'],
  [/rate\.max|quota|^database\.max\.collections$/i, 'collections and databases have no quotas'],
]

/** Validates the properties and returns them unchanged. */
export function checkProperties(pairs: readonly KeyValue[]): readonly KeyValue[] {
  for (const { key, value } of pairs) {
    const [, instead] = REFUSED.find(([name]) => name.test(key)) ?? []
    if (instead !== undefined && !NOTHING.has(value.toLowerCase()))
      throw new MilvusError('unimplemented', `the property ${key} is not supported: ${instead}`)
  }
  timeZoneOf(Object.fromEntries(pairs.map(({ key, value }) => [key, value])))
  return checkFlags(pairs)
}

/** Validates the values of boolean properties and returns `pairs` unchanged. */
export function checkFlags(pairs: readonly KeyValue[]): readonly KeyValue[] {
  const wrong = pairs.find(({ key, value }) => FLAG.test(key) && !TRUE.test(value) && !FALSE.test(value))
  if (wrong === undefined) return pairs
  throw new MilvusError('parameterInvalid', `${wrong.key} must be true or false, not '${wrong.value}'`)
}

export function isEnabled(properties: Properties, name: string): boolean {
  return TRUE.test(properties[name] ?? '')
}

export function timeZoneOf({ timezone = '' }: Properties): string {
  return NOTHING.has(timezone.toLowerCase()) ? UTC : checkTimeZone(timezone)
}

/** Whether the properties name a `ttl_field`. Throws unless it is a Timestamptz field. */
export function checkExpiryField(collection: Pick<Collection, 'schema' | 'properties'>): boolean {
  const name = collection.properties[EXPIRY_FIELD_PROPERTY] ?? ''
  if (NOTHING.has(name.toLowerCase())) return false
  if (expiryFieldOf(collection) !== null) return true
  throw new MilvusError(
    'parameterInvalid',
    `${EXPIRY_FIELD_PROPERTY} must name a Timestamptz field, not '${name}'`,
  )
}
