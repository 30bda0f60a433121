/**
 * `create()` refuses a default or an expiry field that the table does not have. But the previous deployment of an application
 * declares the one that a migration has replaced, and must still start. A migration therefore records each setting that it
 * replaces, in a property of the table (docs/internals/formats/collections.md). It also records a reference that it drops, which
 * that deployment's `create()` would otherwise add again.
 */
import { sha256Hex } from '../../../base/checksum.ts'
import { type Call, newestVersion } from '../../../server/tables/service/call.ts'
import type { Collection, Properties } from '../../../state/tables/catalog/collections.ts'
import type { DeclaredReference } from '../../../state/tables/catalog/references.ts'
import { EXPIRY_FIELD_PROPERTY, expiryFieldOf } from '../../../state/tables/catalog/row-life.ts'
import {
  type Field,
  fieldNamed,
  namesOf,
  type ScalarValue,
  type Schema,
} from '../../../state/tables/schema.ts'

const DEFAULTS_PREFIX = 'holdfast.former_defaults.'
const EXPIRY_FIELDS = 'holdfast.former_expiry_fields'
const REFERENCES = 'holdfast.former_references'
/** How many values each property keeps. */
const VALUES_MAX = 8
/** One migration may drop every reference of a table. */
const REFERENCES_MAX = 32

function listOf(properties: Properties, name: string): string[] {
  return properties[name]?.split(',') ?? []
}

function withValue(properties: Properties, name: string, value: string, max = VALUES_MAX): Properties {
  const others = listOf(properties, name).filter((one) => one !== value)
  return { [name]: [...others, value].slice(-max).join() }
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

/** Returns the properties to set before a migration drops the reference. */
export function retiredReference(
  { schema, properties }: Collection,
  reference: DeclaredReference,
): Properties {
  return withValue(properties, REFERENCES, referenceDigest(schema, reference), REFERENCES_MAX)
}

export function wasReference({ schema, properties }: Collection, reference: DeclaredReference): boolean {
  return listOf(properties, REFERENCES).includes(referenceDigest(schema, reference))
}

/** Uses the oldest name of each field, because a rename changes the current one, and a rebuild changes the ID. */
function referenceDigest(schema: Schema, { from, table, onDelete }: DeclaredReference): string {
  const names = from.map((name) => {
    const field = fieldNamed(schema, name)
    return field?.formerNames?.at(-1) ?? name
  })
  return digestOf(JSON.stringify([names, table, onDelete]))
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
