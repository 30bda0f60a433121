/**
 * Applies changes to databases and collections. It is pure, so every replica gets the same result. A retry of
 * a request that has already been applied succeeds without changing anything.
 */

import { serialOf } from '../../../base/buckets.ts'
import { unreachable } from '../../../base/unreachable.ts'
import { aliasNotFound, databaseNotFound, tableExists, tableNotFound } from '../request/messages.ts'
import {
  DataType,
  declaredFieldCount,
  FIRST_FIELD_ID,
  type Field,
  fieldNamed,
  NARROW_FIELDS_MAX,
  withDefault,
} from '../schema.ts'
import { refuseAnotherCollection } from './catalog-limits.ts'
import { type CollectionsChange, type Outcome, put, type Refusal, refuse, withProperties } from './change.ts'
import { changeSchema } from './change-fields.ts'
import { changeIndex } from './change-indexes.ts'
import { changePartitions } from './change-partitions.ts'
import { beginRebuild, changeRebuild, refuseDuringRebuild, refuseTemporary } from './change-rebuilds.ts'
import {
  type Collection,
  type Collections,
  collectionNamed,
  collectionWithId,
  DEFAULT_DATABASE,
  DEFAULT_PARTITION,
  databaseNamed,
} from './collections.ts'
import { changeConstraints } from './constraints.ts'
import { allocateCollectionId } from './hash-tag.ts'
import { refuseBreaking } from './kept-references.ts'
import { changeReferences, referencesFrom, withoutReferrers } from './references.ts'
import { refuseLife } from './row-life.ts'
import { withSchemaHistory } from './schema-history.ts'

const DATABASES_MAX = 64

export function changeCollections(
  collections: Collections,
  change: CollectionsChange,
  timeMs: number,
): Outcome {
  switch (change.kind) {
    case 'createDatabase':
      return createDatabase(collections, change, timeMs)
    case 'dropDatabase':
    case 'alterDatabase':
      return changeDatabase(collections, change)
    case 'createCollection':
      return createCollection(collections, change, timeMs)
    case 'beginRebuild':
      return beginRebuild(createCollection(collections, change.creation, timeMs), change, timeMs)
    case 'rebuild':
      return changeRebuild(collections, change, timeMs)
    case 'dropAlias': {
      const aliases = collections.aliases.filter(
        ({ database, name }) => database !== change.database || name !== change.alias,
      )
      return { collections: { ...collections, aliases } }
    }
    case 'allocateRowIds':
      return { collections: { ...collections, nextRowId: collections.nextRowId + change.count } }
    case 'forgetDropped':
      return {
        collections: { ...collections, dropped: collections.dropped.filter(({ id }) => id !== change.id) },
      }
    case 'fenceAttempts':
      return { collections }
    default: {
      const collection = collectionNamed(collections, change.database, change.collection)
      // The collection may have been dropped by an earlier attempt of the same request.
      if (collection === null && change.kind === 'dropCollection') return { collections }
      if (collection === null) return notFound(collections, change.database, change.collection)
      return (
        refuseDuringRebuild(collection, change) ??
        refuseTemporary(collection, change) ??
        keepingReferences(collections, collection, changeCollection(collections, collection, change, timeMs))
      )
    }
  }
}

type CollectionChange = Exclude<
  CollectionsChange,
  {
    readonly kind:
      | 'createDatabase'
      | 'dropDatabase'
      | 'alterDatabase'
      | 'createCollection'
      | 'dropAlias'
      | 'forgetDropped'
      | 'fenceAttempts'
      | 'beginRebuild'
      | 'rebuild'
      | 'allocateRowIds'
  }
>

export function notFound(collections: Collections, database: string, collection: string): Refusal {
  return databaseNamed(collections, database) === null
    ? refuse('databaseNotFound', databaseNotFound(database).message)
    : refuse('collectionNotFound', tableNotFound(database, collection, 'change').message)
}

function keepingReferences(before: Collections, collection: Collection, outcome: Outcome): Outcome {
  if ('refusal' in outcome) return outcome
  return refuseBreaking(before, collection, collectionWithId(outcome.collections, collection.id)) ?? outcome
}

function changeCollection(
  collections: Collections,
  collection: Collection,
  change: CollectionChange,
  timeMs: number,
): Outcome {
  switch (change.kind) {
    case 'dropCollection':
      return dropCollection(collections, collection, change.collection)
    case 'renameCollection':
      return renameCollection(collections, collection, change)
    case 'alterCollection':
      return (
        refuseLife(change.set) ??
        put(collections, {
          ...collection,
          description: change.description ?? collection.description,
          consistencyLevel: change.consistencyLevel ?? collection.consistencyLevel,
          properties: withProperties(collection.properties, change.set, change.remove),
          updatedMs: timeMs,
        })
      )
    case 'addField':
      return addField(collections, collection, change, timeMs)
    case 'alterField':
      return alterField(collections, collection, change, timeMs)
    case 'createPartition':
    case 'dropPartition':
    case 'load':
    case 'release':
      return changePartitions(collections, collection, change, timeMs)
    case 'createAlias':
    case 'alterAlias':
    case 'setAlias':
      return putAlias(collections, collection, change)
    case 'changeSchema':
      return changeSchema(collections, collection, change, timeMs)
    case 'constrain':
      return changeConstraints(collections, collection, change)
    case 'refer':
      return collection.id === change.id
        ? changeReferences(collections, collection, change.change)
        : refuse('collectionNotFound', 'the collection was renamed or dropped')
    case 'createIndex':
    case 'dropIndex':
    case 'alterIndex':
      return changeIndex(collections, collection, change)
    default:
      return unreachable(change)
  }
}

function createDatabase(
  collections: Collections,
  { database, properties, request }: Extract<CollectionsChange, { readonly kind: 'createDatabase' }>,
  createdMs: number,
): Outcome {
  const known = databaseNamed(collections, database)
  if (known !== null)
    return known.request === request
      ? { collections }
      : refuse('databaseExists', `database already exists: ${database}`)
  if (collections.databases.length >= DATABASES_MAX)
    return refuse(
      'limitExceeded',
      `the cluster has reached its limit of ${DATABASES_MAX} databases; drop one first`,
    )
  const { nextId } = collections
  const databases = [...collections.databases, { id: nextId, name: database, properties, createdMs, request }]
  return { collections: { ...collections, nextId: nextId + 1, databases } }
}

function changeDatabase(
  collections: Collections,
  change: Extract<CollectionsChange, { readonly kind: 'dropDatabase' | 'alterDatabase' }>,
): Outcome {
  const { database: name } = change
  const known = databaseNamed(collections, name)
  if (change.kind === 'alterDatabase') {
    if (known === null) return refuse('databaseNotFound', databaseNotFound(name).message)
    const altered = { ...known, properties: withProperties(known.properties, change.set, change.remove) }
    const databases = collections.databases.map((one) => (one === known ? altered : one))
    return { collections: { ...collections, databases } }
  }
  if (name === DEFAULT_DATABASE) return refuse('invalid', 'the database "default" cannot be dropped')
  if (
    collections.collections.some(({ database }) => database === name) ||
    collections.omitted?.counts.some(([database]) => database === name)
  )
    return refuse('databaseNotEmpty', `database ${name} has collections; drop them first`)
  return {
    collections: { ...collections, databases: collections.databases.filter((one) => one !== known) },
  }
}

function createCollection(
  collections: Collections,
  change: Extract<CollectionsChange, { readonly kind: 'createCollection' }>,
  createdMs: number,
): Outcome {
  const { database, collection: name, fields, partitionCount, request } = change
  if (databaseNamed(collections, database) === null) return notFound(collections, database, name)
  const known = collectionNamed(collections, database, name)
  if (known !== null) {
    return known.request === request
      ? { collections }
      : refuse('collectionExists', tableExists(name, 'create').message)
  }
  const refusal = refuseAnotherCollection(collections) ?? refuseLife(change.properties)
  if (refusal !== null) return refusal
  const id = allocateCollectionId(collections, change.slot)
  if (typeof id !== 'number') return id
  const hasPartitionKey = fields.some(({ isPartitionKey }) => isPartitionKey)
  const names = hasPartitionKey
    ? Array.from({ length: partitionCount }, (_, at) => `${DEFAULT_PARTITION}_${at}`)
    : [DEFAULT_PARTITION]
  const partitions = names.map((partition, at) => ({ id: serialOf(id) + 1 + at, name: partition, createdMs }))
  const created: Collection = {
    id,
    database,
    name,
    description: change.description,
    schema: { fields },
    nextFieldId: Math.max(FIRST_FIELD_ID, ...fields.map((field) => field.id + 1)),
    shardCount: change.shardCount,
    consistencyLevel: change.consistencyLevel,
    properties: change.properties,
    partitions,
    hasPartitionKey,
    indexes: [],
    loaded: null,
    createdMs,
    updatedMs: createdMs,
    request,
  }
  return {
    collections: {
      ...collections,
      nextId: serialOf(id) + 1 + partitions.length,
      collections: [
        ...collections.collections,
        change.history ? withSchemaHistory(created, change.history) : created,
      ],
    },
  }
}

function dropCollection(collections: Collections, collection: Collection, name: string): Outcome {
  const { id, shardCount } = collection
  if (collection.name !== name)
    return refuse('invalid', `${name} is an alias; drop the collection by its name, ${collection.name}`)
  if (collections.aliases.some((alias) => alias.collection === id))
    return refuse('invalid', `collection ${name} has aliases; drop them first`)
  const rest = withoutReferrers(collections, id, referencesFrom(collection))
  return {
    collections: {
      ...rest,
      collections: rest.collections.filter((one) => one.id !== id),
      dropped: [...collections.dropped, { id, shardCount }],
    },
  }
}

function renameCollection(
  collections: Collections,
  collection: Collection,
  {
    collection: from,
    toDatabase,
    to,
    keepsAlias,
  }: Extract<CollectionsChange, { readonly kind: 'renameCollection' }>,
): Outcome {
  if (databaseNamed(collections, toDatabase) === null) return notFound(collections, toDatabase, to)
  const taken = collectionNamed(collections, toDatabase, to)
  const isStrict = keepsAlias !== undefined
  if (isStrict && from !== collection.name)
    return refuse('invalid', `${from} is an alias; rename the collection by its name, ${collection.name}`)
  if (taken !== null && (isStrict || taken !== collection))
    return refuse('collectionExists', tableExists(to, 'rename').message)
  if (
    toDatabase !== collection.database &&
    collections.aliases.some((alias) => alias.collection === collection.id)
  )
    return refuse('invalid', `collection ${collection.name} has aliases in its database; drop them first`)
  const isAliased = collections.aliases.some(({ database, name }) => database === toDatabase && name === from)
  const kept =
    keepsAlias === true && !isAliased ? [{ database: toDatabase, name: from, collection: collection.id }] : []
  return put(
    { ...collections, aliases: [...collections.aliases, ...kept] },
    { ...collection, database: toDatabase, name: to },
  )
}

function addField(
  collections: Collections,
  collection: Collection,
  { field, marksField, fieldsMax }: Extract<CollectionsChange, { readonly kind: 'addField' }>,
  updatedMs: number,
): Outcome {
  const known = fieldNamed(collection.schema, field.name)
  if (known !== null) {
    if (isSameField(field, known)) return { collections }
    return refuse('invalid', `collection ${collection.name} already has a field ${field.name}`)
  }
  const { fields } = collection.schema
  // Below cluster version 8, the limit also counts the composite key of a sharded table.
  const count =
    fieldsMax === undefined ? fields.filter(({ isDynamic }) => !isDynamic).length : declaredFieldCount(fields)
  const max = fieldsMax ?? NARROW_FIELDS_MAX
  if (count >= max)
    return refuse('limitExceeded', `collection ${collection.name} has reached its limit of ${max} fields`)
  const added = {
    ...field,
    id: collection.nextFieldId,
    ...(field.backfill && withDefault(field.defaultValue)),
  }
  return put(collections, {
    ...collection,
    schema: { ...collection.schema, fields: [...fields, added] },
    nextFieldId: added.id + 1,
    ...(marksField && { firstAddedField: collection.firstAddedField ?? added.id }),
    updatedMs,
  })
}

function alterField(
  collections: Collections,
  collection: Collection,
  change: Extract<CollectionsChange, { readonly kind: 'alterField' }>,
  updatedMs: number,
): Outcome {
  const known = fieldNamed(collection.schema, change.field)
  if (known === null) return refuse('invalid', `collection ${collection.name} has no field ${change.field}`)
  const isText = known.type === DataType.varChar || known.elementType === DataType.varChar
  if (change.maxLength !== null && !isText)
    return refuse('invalid', `max_length applies only to strings, and field ${change.field} holds no strings`)
  if (change.maxCapacity !== null && known.type !== DataType.array)
    return refuse('invalid', `max_capacity applies only to arrays, and field ${change.field} is not an array`)
  const altered = {
    ...known,
    maxLength: change.maxLength ?? known.maxLength,
    maxCapacity: change.maxCapacity ?? known.maxCapacity,
    description: change.description ?? known.description,
    ...(change.hints && { hints: withProperties(known.hints ?? {}, change.hints.set, change.hints.remove) }),
  }
  const fields = collection.schema.fields.map((field) => (field === known ? altered : field))
  return put(collections, { ...collection, schema: { ...collection.schema, fields }, updatedMs })
}

function putAlias(
  collections: Collections,
  collection: Collection,
  { kind, alias: name }: Extract<CollectionChange, { readonly alias: string }>,
): Outcome {
  const { database, id } = collection
  const hasName = (one: { readonly database: string; readonly name: string }): boolean =>
    one.database === database && one.name === name
  if (collections.collections.some(hasName))
    return refuse('aliasIsCollection', `${name} is the name of a collection; choose another alias`)
  const known = collections.aliases.find(hasName)
  if (known === undefined && kind === 'alterAlias')
    return refuse('aliasNotFound', aliasNotFound(name).message)
  if (known !== undefined && kind === 'createAlias' && known.collection !== id)
    return refuse('aliasExists', `alias ${name} belongs to another collection; use AlterAlias to move it`)
  const aliases = collections.aliases.filter((one) => one !== known)
  return { collections: { ...collections, aliases: [...aliases, { database, name, collection: id }] } }
}

/** Ignores the id, which the collection assigns, the hints, the analyzer revision and the backfill. */
function isSameField(left: Field, right: Field): boolean {
  return Object.entries(left).every(
    ([name, value]) =>
      ['id', 'hints', 'analyzerRevision', 'backfill'].includes(name) || right[name as keyof Field] === value,
  )
}
