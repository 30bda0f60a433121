/**
 * `create()` refuses a default or an expiry field that the table does not have. But the previous deployment of an application
 * declares the one that a migration has replaced, and must still start. A migration therefore records each setting that it
 * replaces, in a property of the table (docs/internals/formats/collections.md).
 */
import { sha256Hex } from '../../../base/checksum.ts'
import type { Collection, Properties } from '../../../collections/catalog/collections.ts'
import { EXPIRY_FIELD_PROPERTY, expiryFieldOf } from '../../../collections/catalog/row-life.ts'
import { type Field, fieldNamed, namesOf, type ScalarValue } from '../../../collections/schema.ts'
import { type Call, newestVersion } from '../../../server/collections/service/call.ts'

const DEFAULTS_PREFIX = 'holdfast.former_defaults.'
const EXPIRY_FIELDS = 'holdfast.former_expiry_fields'
/** How many values each property keeps. */
const VALUES_MAX = 8

function listOf(properties: Properties, name: string): string[] {
  return properties[name]?.split(',') ?? []
}

function withValue(properties: Properties, name: string, value: string): Properties {
  const others = listOf(properties, name).filter((one) => one !== value)
  return { [name]: [...others, value].slice(-VALUES_MAX).join() }
}

function digestOf(value: ScalarValue): string {
  return sha256Hex(new TextEncoder().encode(String(value))).slice(0, 16)
}

/** Returns the properties to set before the field's default becomes `next`. */
export function retiredDefault(
  { properties }: Collection,
  field: Field,
  next: ScalarValue | null,
): Properties {
  const { name, defaultValue } = field
  if (defaultValue === null || defaultValue === next) return {}
  return withValue(properties, DEFAULTS_PREFIX + name, digestOf(defaultValue))
}

/** Returns the properties to set when rows begin to expire by the field `next`, or by none. */
export function retiredExpiry(collection: Collection, next: string | undefined): Properties {
  const name = expiryFieldOf(collection)?.name
  return name === undefined || name === next ? {} : withValue(collection.properties, EXPIRY_FIELDS, name)
}

export function wasDefault({ properties }: Collection, field: Field, value: ScalarValue): boolean {
  // Releases up to 0.11 record only the default with which the field was created.
  if (field.original?.defaultValue === value) return true
  return namesOf(field).some((name) => listOf(properties, DEFAULTS_PREFIX + name).includes(digestOf(value)))
}

export function wasExpiryField({ schema, properties }: Collection, name: string): boolean {
  const former = listOf(properties, EXPIRY_FIELDS)
  // Releases up to 0.11 record only that expiry was turned off.
  if (former.length === 0) return properties[EXPIRY_FIELD_PROPERTY] === ''
  const field = fieldNamed(schema, name)
  return (field === null ? [name] : namesOf(field)).some((one) => former.includes(one))
}

export async function setProperties(call: Call, collection: Collection, set: Properties): Promise<void> {
  if (Object.keys(set).length === 0) return
  const { database, name } = newestVersion(call, collection)
  await call.catalog.change({
    kind: 'alterCollection',
    database,
    collection: name,
    set,
    remove: [],
    description: null,
  })
}
