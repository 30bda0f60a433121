/**
 * The collection catalog: the control group's state for vector databases and collections. It is small enough
 * to be one record. Rows are stored in shards.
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
  /** As supplied by the client: index_type, metric_type, and the parameters of the index type. */
  readonly parameters: Properties
}

export type Collection = {
  /** Never reused, so that the shard ids of different collections cannot collide. */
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
  /** Set once a partition has been dropped. Its rows may still exist and must stay invisible. */
  readonly hasDroppedPartitions?: true
  /** Rows are assigned to partitions by the hash of a field, and clients cannot name a partition. */
  readonly hasPartitionKey: boolean
  readonly indexes: readonly Index[]
  /** Set by a restore: generated keys below this may be in use, although this cluster did not assign them. */
  readonly minRowId?: number
  /**
   * Set by a restore: each shard's next sequence number once its restore is complete. A lagging replica may not have reached
   * it yet.
   */
  readonly restoredNext?: readonly number[]
  /**
   * The ids of the loaded partitions. Null if the collection is not loaded and takes no memory for searches.
   */
  readonly loaded: readonly number[] | null
  readonly createdMs: number
  readonly updatedMs: number
  /** The id of the request that created the collection. A retry gets the same reply as the original. */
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

/** A dropped collection whose shards still have records. */
export type DroppedCollection = { readonly id: number; readonly shardCount: number }

export type Collections = {
  /** Increases with every change. */
  readonly version: number
  /**
   * The minimum revision of the grants that is consistent with this catalog. Earlier grants may name objects that have since
   * been dropped or renamed. Absent before cluster version 4.
   */
  readonly accessRevision?: number
  /** The next unused ID. Collections, partitions, databases and indexes share this counter. */
  readonly nextId: number
  /** All generated primary keys are below this. */
  readonly nextRowId: number
  readonly databases: readonly Database[]
  readonly collections: readonly Collection[]
  readonly aliases: readonly Alias[]
  readonly dropped: readonly DroppedCollection[]
}

export const COLLECTIONS_KEY: ByteString = `${META_PREFIX}collections`
/** The maximum encoded size of the catalog, because the whole record is written, replicated and read at every change. */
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

/** `stored` is null if the catalog has never been written. */
export function decodeCollections(stored: ByteString | null): Collections {
  return stored === null ? NO_COLLECTIONS : decodeStored(stored)
}

/**
 * Cached because a catalog can take megabytes. The state machine and its watchers read versions at most one
 * change apart.
 */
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

/** Resolves a collection name or an alias. */
export function collectionNamed(collections: Collections, database: string, name: string): Collection | null {
  const matches = (one: { readonly database: string; readonly name: string }): boolean =>
    one.database === database && one.name === name
  const alias = collections.aliases.find(matches)
  if (alias !== undefined) return collectionWithId(collections, alias.collection)
  return collections.collections.find(matches) ?? null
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
