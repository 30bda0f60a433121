/** Creates and lists collections, and adds fields to them. */

import { BUCKET_COUNT, FIRST_BUCKET_SLOT } from '../../../base/buckets.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { Creation } from '../../../collections/catalog/change.ts'
import { PARTITIONS_MAX } from '../../../collections/catalog/change-partitions.ts'
import {
  type Collection,
  type Collections,
  type Database,
  type Properties,
  type SchemaHistory,
  SHARDS_MAX,
} from '../../../collections/catalog/collections.ts'
import { HASH_TAG_PROPERTY, isHashTag, placementOf } from '../../../collections/catalog/hash-tag.ts'
import { checkExpiryField } from '../../../collections/request/property-values.ts'
import { ConsistencyLevel } from '../../../collections/request/read-plans.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { checkName } from '../../../collections/request/schema-rules.ts'
import {
  ANALYZER_REVISION_MAX,
  type AnalyzerRevision,
  DataType,
  declaredFieldCount,
  FIELDS_MAX,
  type Field,
  hasLargeValues,
  isVector,
  NARROW_FIELDS_MAX,
  type Schema,
} from '../../../collections/schema.ts'
import { shardKeyOf } from '../../../collections/sharding.ts'
import { isValidAnalyzer } from '../../../collections/text/analyzer.ts'
import { fromMilvusField } from '../../../collections/values/bytes-fields.ts'
import { randomHex } from '../../../env/random.ts'
import { checkAutoIdMin } from '../statements/auto-ids.ts'
import { requireSchemaChanges } from './alter-fields.ts'
import {
  type Call,
  callerRights,
  databaseOf,
  nameOf,
  type OfCollection,
  requireDatabase,
  requireVersion,
  requireVersion3,
} from './call.ts'
import { createOrRepeat } from './repeated-creation.ts'

const PARTITIONS_BY_KEY = 16

export type NewCollection = {
  readonly properties: Properties
  /** Builds the schema from the final properties, which include the time zone of the database. */
  readonly schema: (properties: Properties) => Schema
  readonly description?: string
  readonly history?: SchemaHistory
  readonly shardCount?: number
  readonly partitionCount?: number
  readonly consistencyLevel?: number
  /** The control group deduplicates retries by this ID. */
  readonly requestId?: string
}

export async function defineCollection(
  call: Call,
  target: OfCollection,
  wanted: NewCollection,
): Promise<void> {
  await createOrRepeat(call, await creationOf(call, target, wanted))
}

export async function creationOf(call: Call, target: OfCollection, wanted: NewCollection): Promise<Creation> {
  const { timezone } = requireDatabase(await call.catalog.read(), databaseOf(call, target)).properties
  const properties = timezone === undefined ? wanted.properties : { timezone, ...wanted.properties }
  const schema = wanted.schema(properties)
  checkSchemaProperties(call, schema, properties)
  if (!schema.fields.some(({ type }) => isVector(type)))
    requireVersion(
      call,
      FEATURE_VERSIONS.scalarCollections,
      'a collection without a vector or full-text field',
    )
  if (declaredFieldCount(schema.fields) > NARROW_FIELDS_MAX)
    requireVersion(
      call,
      FEATURE_VERSIONS.wideTables,
      `a collection with more than ${NARROW_FIELDS_MAX} fields`,
    )
  checkName('collection', target.collection_name, 'parameterInvalid')
  const isSharded = shardKeyOf(schema) !== null
  if (isSharded) requireVersion(call, FEATURE_VERSIONS.buckets, 'shardBy')
  const shardCount = isSharded ? BUCKET_COUNT : countOf('shards', wanted.shardCount ?? 0, 1, SHARDS_MAX)
  checkHashTag(properties, shardCount)
  return {
    kind: 'createCollection',
    ...nameOf(call, target),
    description: wanted.description ?? '',
    fields: schema.fields.map((field) => storableField(call, field)),
    shardCount,
    ...(isSharded ? { slot: FIRST_BUCKET_SLOT } : placementOf(properties, shardCount)),
    consistencyLevel: wanted.consistencyLevel ?? ConsistencyLevel.strong,
    properties,
    partitionCount: countOf('partitions', wanted.partitionCount ?? 0, PARTITIONS_BY_KEY, PARTITIONS_MAX),
    ...(wanted.history && { history: wanted.history }),
    request: wanted.requestId ?? randomRequestId(call),
  }
}

const REQUEST_ID_BYTES = 16

export function randomRequestId({ random }: Call): string {
  return randomHex(random, REQUEST_ID_BYTES)
}

/** The catalog assigns the field's ID. */
export async function addField(call: Call, target: OfCollection, field: Field): Promise<void> {
  if (field.isPartitionKey)
    throw new RequestError(
      'parameterInvalid',
      `field '${field.name}' cannot be the partition key: existing rows are already partitioned`,
    )
  if (!field.isNullable && field.defaultValue === null)
    throw new RequestError(
      'parameterInvalid',
      `field '${field.name}' must be nullable: existing rows have no value`,
    )
  await call.catalog.change({ ...fieldAddition(call, storableField(call, field)), ...nameOf(call, target) })
}

export function fieldAddition(
  call: Call,
  field: Field,
): {
  readonly kind: 'addField'
  readonly field: Field
  readonly marksField?: true
  readonly fieldsMax?: number
} {
  return {
    kind: 'addField',
    field,
    ...(call.clusterVersion() >= FEATURE_VERSIONS.addedFields && { marksField: true }),
    ...(call.clusterVersion() >= FEATURE_VERSIONS.wideTables && { fieldsMax: FIELDS_MAX }),
  }
}

/** The collections of a database that the caller may see. */
export function visibleCollections(call: Call, catalog: Collections, database: string): Collection[] {
  const rights = callerRights(call)
  if (rights.canSeeDatabase(database)) requireDatabase(catalog, database)
  return catalog.collections.filter(
    (one) =>
      one.database === database && one.temporary === undefined && rights.canSeeCollection(database, one.name),
  )
}

export async function visibleDatabases(call: Call): Promise<Database[]> {
  const { databases } = await call.catalog.read()
  return databases.filter(({ name }) => callerRights(call).canSeeDatabase(name))
}

/** Validates a shard or partition count. Clients send 0 to request the default, `usual`. */
function countOf(parts: string, given: number, usual: number, max: number): number {
  if (given === 0) return usual
  if (given > 0 && given <= max) return given
  throw new RequestError('parameterInvalid', `a collection has 1 to ${max} ${parts}, not ${given}`)
}

export function checkSchemaProperties(call: Call, schema: Schema, properties: Properties): void {
  if (checkExpiryField({ schema, properties })) requireVersion3(call, 'the property ttl_field')
  checkAutoIdMin(call, properties)
}

function checkHashTag(properties: Properties, shardCount: number): void {
  const tag = properties[HASH_TAG_PROPERTY]
  if (tag === undefined) return
  if (!isHashTag(tag))
    throw new RequestError(
      'parameterInvalid',
      `${HASH_TAG_PROPERTY} must be text without braces, such as 'app' for the keys {app}…, not '${tag}'`,
    )
  if (shardCount !== 1)
    throw new RequestError(
      'parameterInvalid',
      `a collection with a ${HASH_TAG_PROPERTY} has one shard, not ${shardCount}`,
    )
}

/** Below cluster version 3, a field is stored without the attributes that earlier releases do not know. */
function storableField(call: Call, given: Field): Field {
  const field = fromMilvusField(given)
  if (field.backfill !== undefined) requireSchemaChanges(call, `the default of '${field.name}'`)
  if (hasLargeValues([field]))
    requireVersion(call, FEATURE_VERSIONS.largeValues, `storing bytes or long strings in '${field.name}'`)
  if (field.type === DataType.geometry && field.defaultValue !== null)
    requireVersion3(call, 'a Geometry default')
  if (call.clusterVersion() >= FEATURE_VERSIONS.fullText) return withAnalyzerRevision(call, field)
  const { hints: _hints, isClusteringKey: _isClusteringKey, ...known } = field
  return withAnalyzerRevision(call, known)
}

/** Revision 1 is not stored, so that earlier releases can apply the command. */
function withAnalyzerRevision(call: Call, { analyzerRevision: wanted, ...field }: Field): Field {
  if (field.analyzerParams === undefined) return field
  const analyzerRevision = wanted ?? defaultAnalyzerRevision(call, field.analyzerParams)
  return analyzerRevision === 1 ? field : { ...field, analyzerRevision }
}

/** The newest revision that all nodes know. A definition that needs a newer one gets it, and its command is then refused. */
export function defaultAnalyzerRevision(call: Call, analyzerParams: string): AnalyzerRevision {
  if (call.clusterVersion() >= FEATURE_VERSIONS.correctedAnalyzers) return ANALYZER_REVISION_MAX
  return call.clusterVersion() < FEATURE_VERSIONS.languages && isValidAnalyzer({ analyzerParams }) ? 1 : 2
}
