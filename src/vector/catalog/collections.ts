/**
 * What databases and collections there are: the state of the control group's part for vectors. Small enough to be one record;
 * what its rows are lies in shards.
 */
import { type ByteString, bytesToUtf8, utf8ToBytes } from '../../base/bytes.ts'
import { FORMAT_VERSIONS } from '../../base/format-versions.ts'
import { META_PREFIX } from '../../base/machine.ts'
import { rememberLast } from '../../base/remember-last.ts'
import { fromWideJson, toWideJson } from '../../base/wide-json.ts'
import type { Field, Schema } from '../schema.ts'

export type Properties = Readonly<Record<string, string>>

export type Partition = { readonly id: number; readonly name: string; readonly createdMs: number }

export type Index = {
  readonly id: number
  readonly name: string
  /** The field's id. */
  readonly field: number
  /** As the client named them: index_type, metric_type, and those of the type. */
  readonly parameters: Properties
}

export type Collection = {
  /** Never used again, so that shards of different collections can't meet. */
  readonly id: number
  readonly database: string
  readonly name: string
  readonly description: string
  readonly schema: Schema
  readonly nextFieldId: number
  readonly shardCount: number
  readonly consistencyLevel: number
  readonly properties: Properties
  readonly partitions: readonly Partition[]
  /** Some were dropped: there may be rows of them, which nobody must see. */
  readonly hasDroppedPartitions?: true
  /** Rows go to one of the partitions by the hash of a field; clients name none. */
  readonly hasPartitionKey: boolean
  readonly indexes: readonly Index[]
  /** Set by a restore: generated keys below this may be in use, although this cluster did not assign them. */
  readonly minRowId?: number
  /** Set by a restore: for each shard, the `next` of its head once it is complete. A replica that lags may not be there yet. */
  readonly restoredNext?: readonly number[]
  /** Partitions whose rows are searched; null: none are, and none is in memory for that. */
  readonly loaded: readonly number[] | null
  readonly createdMs: number
  readonly updatedMs: number
  /** Of the request that made it: a repeat of that is answered as if it were the first. */
  readonly request: string
}

export type Database = {
  readonly id: number
  readonly name: string
  readonly properties: Properties
  readonly createdMs: number
  readonly request: string
}

export type Alias = { readonly database: string; readonly name: string; readonly collection: number }

/** Its shards still have records. */
export type DroppedCollection = { readonly id: number; readonly shardCount: number }

export type Collections = {
  /** Counts the changes: of two states the higher one is the later. */
  readonly version: number
  /** Grants of an earlier revision may name objects that have since been dropped or renamed. Absent before cluster version 4. */
  readonly accessRevision?: number
  /** Of collections, partitions, databases and indexes. */
  readonly nextId: number
  /** Rows whose keys the collection makes have lower ones. */
  readonly nextRowId: number
  readonly databases: readonly Database[]
  readonly collections: readonly Collection[]
  readonly aliases: readonly Alias[]
  readonly dropped: readonly DroppedCollection[]
}

export const COLLECTIONS_KEY: ByteString = `${META_PREFIX}collections`
/** The record is written, sent and read as a whole at each change. */
export const COLLECTIONS_BYTES_MAX: number = 16 * 1024 * 1024
export const SHARDS_MAX = 16
export const DEFAULT_DATABASE = 'default'
export const DEFAULT_PARTITION = '_default'
const FORMAT_VERSION = FORMAT_VERSIONS.collectionCatalog

export const NO_COLLECTIONS: Collections = {
  version: 0,
  nextId: 2,
  nextRowId: 1,
  databases: [{ id: 1, name: DEFAULT_DATABASE, properties: {}, createdMs: 0, request: '' }],
  collections: [],
  aliases: [],
  dropped: [],
}

export function encodeCollections(collections: Collections): ByteString {
  return utf8ToBytes(toWideJson({ format: FORMAT_VERSION, ...collections }))
}

/** Null: nothing was stored yet. */
export function decodeCollections(stored: ByteString | null): Collections {
  return stored === null ? NO_COLLECTIONS : decodeStored(stored)
}

/** The machine and whoever watches it read the same, one change apart at most. Each may have megabytes. */
const decodeStored = rememberLast(2, parseCollections)

function parseCollections(stored: ByteString): Collections {
  const { format, ...collections } = fromWideJson(bytesToUtf8(stored)) as Collections & {
    readonly format: number
  }
  if (format !== FORMAT_VERSION) throw new Error(`collections in unknown format ${format}`)
  return collections
}

export function databaseNamed({ databases }: Collections, name: string): Database | null {
  return databases.find((database) => database.name === name) ?? null
}

/** Under its name or an alias. */
export function collectionNamed(collections: Collections, database: string, name: string): Collection | null {
  const isThere = (one: { readonly database: string; readonly name: string }): boolean =>
    one.database === database && one.name === name
  const alias = collections.aliases.find(isThere)
  if (alias !== undefined) return collectionWithId(collections, alias.collection)
  return collections.collections.find(isThere) ?? null
}

export function collectionWithId({ collections }: Collections, id: number): Collection | null {
  return collections.find((collection) => collection.id === id) ?? null
}

export function partitionNamed({ partitions }: Collection, name: string): Partition | null {
  return partitions.find((partition) => partition.name === name) ?? null
}

export function fieldWithId({ schema }: Collection, id: number): Field | null {
  return schema.fields.find((field) => field.id === id) ?? null
}
