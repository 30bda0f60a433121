/**
 * Validates the properties and fields that a collection is created or altered with, and interprets the properties that
 * affect behaviour.
 */
import { ConsistencyLevel } from '../../../milvus/consistency.ts'
import type { KeyValue } from '../../../milvus/messages.ts'
import { checkExpiryField, checkProperties, isEnabled, timeZoneOf } from '../../../milvus/properties.ts'
import { makeDynamicField } from '../../../milvus/schema-codec.ts'
import { MilvusError } from '../../../milvus/status.ts'
import { withProperties } from '../../../vector/catalog/change.ts'
import type { Properties } from '../../../vector/catalog/collections.ts'
import { HASH_TAG_PROPERTY, isHashTag } from '../../../vector/catalog/hash-tag.ts'
import { UTC } from '../../../vector/filter/time-zone.ts'
import { DataType, dynamicFieldOf, type Field, type Schema } from '../../../vector/schema.ts'
import {
  type Call,
  change,
  describedCollection,
  type Method,
  nameOf,
  type OfCollection,
  requireVersion3,
} from './call.ts'
import { checkAutoIdMin } from './row-ids.ts'

export type Altered = { readonly properties: readonly KeyValue[]; readonly delete_keys: readonly string[] }

export const DYNAMIC_FIELD_PROPERTY = 'dynamicfield.enabled'

export const alterCollection: Method<OfCollection & Altered> = async (call, request) => {
  const { schema, properties } = await describedCollection(call, request)
  const {
    'collection.description': description = null,
    consistency_level: level,
    ...set
  } = decodeProperties(call, request.properties)
  checkSchemaProperties(call, schema, set)
  if (
    withProperties(properties, set, request.delete_keys)[HASH_TAG_PROPERTY] !== properties[HASH_TAG_PROPERTY]
  )
    throw new MilvusError(
      'parameterInvalid',
      `${HASH_TAG_PROPERTY} is fixed when a collection is created; copy the rows into a new collection to change it`,
    )
  const consistency = level === undefined ? {} : { consistencyLevel: consistencyLevelOf(level) }
  const name = nameOf(call, request)
  const hasDynamicField = dynamicFieldOf(schema) !== null
  if (DYNAMIC_FIELD_PROPERTY in set && hasDynamicField !== isEnabled(set, DYNAMIC_FIELD_PROPERTY)) {
    if (hasDynamicField)
      throw new MilvusError(
        'parameterInvalid',
        `${DYNAMIC_FIELD_PROPERTY} cannot be turned off once it is on`,
      )
    await change(call, { kind: 'addField', ...name, field: makeDynamicField(0) })
  }
  return change(call, {
    kind: 'alterCollection',
    ...name,
    set,
    remove: request.delete_keys,
    description,
    ...consistency,
  })
}

/** Validates and decodes the properties of a collection or a database. */
export function decodeProperties(call: Call, pairs: readonly KeyValue[]): Properties {
  const properties = Object.fromEntries(checkProperties(pairs).map(({ key, value }) => [key, value]))
  if (timeZoneOf(properties) !== UTC) requireVersion3(call, 'the property timezone')
  return properties
}

export function checkSchemaProperties(call: Call, schema: Schema, properties: Properties): void {
  if (checkExpiryField({ schema, properties })) requireVersion3(call, 'the property ttl_field')
  checkAutoIdMin(call, properties)
}

export function checkHashTag(properties: Properties, shardCount: number): void {
  const tag = properties[HASH_TAG_PROPERTY]
  if (tag === undefined) return
  if (!isHashTag(tag))
    throw new MilvusError(
      'parameterInvalid',
      `${HASH_TAG_PROPERTY} must be text without braces, such as 'app' for the keys {app}…, not '${tag}'`,
    )
  if (shardCount !== 1)
    throw new MilvusError(
      'parameterInvalid',
      `a collection with a ${HASH_TAG_PROPERTY} has one shard, not ${shardCount}`,
    )
}

/** Accepts a level's number or name. */
export function consistencyLevelOf(given: string | number): number {
  const levels = Object.entries(ConsistencyLevel)
  const found = levels.find((names) => names.map(String).includes(String(given).toLowerCase()))
  if (found !== undefined) return found[1]
  throw new MilvusError(
    'parameterInvalid',
    `invalid consistency level '${given}'; use one of ${levels.map(([name]) => name).join(', ')}`,
  )
}

/** Below cluster version 3, a field is stored without the attributes that earlier releases do not know. */
export function storableField(call: Call, field: Field): Field {
  if (field.type === DataType.geometry && field.defaultValue !== null)
    requireVersion3(call, 'a Geometry default')
  if (call.clusterVersion() >= 3) return field
  const { hints: _hints, isClusteringKey: _isClusteringKey, ...known } = field
  return known
}
