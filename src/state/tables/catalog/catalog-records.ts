/**
 * The records of the collection catalog (docs/internals/formats/collections.md). Format 1 is a single record. Format 2 has a
 * head, an entry per collection, a record per name and a change log, so that a change costs the same in a catalog of any size.
 */
import { type ByteString, bytesToUtf8, utf8ToBytes } from '../../../base/bytes.ts'
import { rememberLast } from '../../../base/containers/remember-last.ts'
import { FORMAT_VERSIONS } from '../../../base/format-versions.ts'
import { fromWideJson, toWideJson } from '../../../base/json/wide-json.ts'
import { type Found, META_PREFIX } from '../../../base/machine.ts'
import { u64Bytes } from '../shard/shard-records.ts'
import { type CatalogEntry, type CatalogHeader, type Collections, NO_COLLECTIONS } from './collections.ts'

export const COLLECTIONS_KEY: ByteString = `${META_PREFIX}collections`
const ENTRY_PREFIX = `${COLLECTIONS_KEY}/c`
/** The head and all entries, in that order. */
export const CATALOG_RANGE: { readonly from: ByteString; readonly to: ByteString } = {
  from: COLLECTIONS_KEY,
  to: `${COLLECTIONS_KEY}/d`,
}
/** The number of versions that the change log retains. */
export const CHANGE_LOG_LENGTH = 4_096
/** Far above the key of any stored name. Lookups of longer names are truncated to stay within the limit on record keys. */
const NAME_KEY_BYTES_MAX = 8_192
const SINGLE_RECORD_FORMAT = 1

export type CatalogHead = {
  readonly header: CatalogHeader
  /** The number of collections in each database that has any. */
  readonly counts: readonly (readonly [database: string, count: number])[]
  readonly entryBytes: number
  /** The first version in format 2. The change log begins after it. */
  readonly firstVersion: number
}

/** The entries that changed after version `since`, as of `header.version`. If `since` is null, all entries. */
export type CatalogUpdate = {
  readonly since: number | null
  readonly header: CatalogHeader
  readonly entries: readonly CatalogEntry[]
}

export function entryKey(id: number): ByteString {
  return ENTRY_PREFIX + u64Bytes(BigInt(id))
}

export function nameKey(database: string, name: string): ByteString {
  return `${COLLECTIONS_KEY}/n${encodeRecord([database, name]).slice(0, NAME_KEY_BYTES_MAX)}`
}

export function changeLogKey(version: number): ByteString {
  return `${COLLECTIONS_KEY}/v${version % CHANGE_LOG_LENGTH}`
}

export function encodeRecord(value: unknown): ByteString {
  return utf8ToBytes(toWideJson(value))
}

export function decodeEntry(stored: ByteString): CatalogEntry {
  return fromWideJson(bytesToUtf8(stored)) as CatalogEntry
}

export function encodeSingleRecord(collections: Collections): ByteString {
  return encodeRecord({ format: SINGLE_RECORD_FORMAT, ...collections })
}

export function encodeHead(head: CatalogHead): ByteString {
  return encodeRecord({ format: FORMAT_VERSIONS.collectionCatalog, ...head })
}

/** Returns the whole catalog if it is in format 1. `stored` is null if the catalog has never been written. */
export function decodeHead(stored: ByteString | null): CatalogHead | Collections {
  return stored === null ? NO_COLLECTIONS : parseHead(stored)
}

/** Cached because format 1 can take megabytes. */
const parseHead = rememberLast(2, (stored) => {
  const { format, ...head } = fromWideJson(bytesToUtf8(stored)) as { readonly format: number }
  if (format !== SINGLE_RECORD_FORMAT && format !== FORMAT_VERSIONS.collectionCatalog)
    throw new Error(`collections in unknown format ${format}`)
  return head as CatalogHead | Collections
})

export function headerOf({
  version,
  accessRevision,
  nextId,
  nextRowId,
  databases,
}: Collections): CatalogHeader {
  return { version, nextId, nextRowId, databases, ...(accessRevision !== undefined && { accessRevision }) }
}

export function entriesOf({
  collections,
  aliases,
  formerNames = [],
  dropped,
}: Collections): readonly CatalogEntry[] {
  const aliasesById = Map.groupBy(aliases, ({ collection }) => collection)
  const formerById = Map.groupBy(formerNames, ({ collection }) => collection)
  return [
    ...collections.map((collection) => {
      const { id } = collection
      const former = formerById.get(id)
      return { id, collection, aliases: aliasesById.get(id) ?? [], ...(former && { formerNames: former }) }
    }),
    ...dropped.map((tombstone) => ({ id: tombstone.id, dropped: tombstone })),
  ]
}

export function catalogOf(header: CatalogHeader, entries: readonly CatalogEntry[]): Collections {
  return {
    ...header,
    collections: entries.flatMap(({ collection }) => collection ?? []),
    aliases: entries.flatMap(({ aliases }) => aliases ?? []),
    dropped: entries.flatMap(({ dropped }) => dropped ?? []),
  }
}

/** Decodes a whole catalog of either format from the control group's records, and ignores the other records. */
export function decodeCollections(records: readonly Found[]): Collections {
  const head = decodeHead(records.find(({ key }) => key === COLLECTIONS_KEY)?.value ?? null)
  return 'header' in head ? catalogOf(head.header, entriesAmong(records)) : head
}

export function entriesAmong(records: readonly Found[]): readonly CatalogEntry[] {
  return records.flatMap(({ key, value }) =>
    value !== null && key.startsWith(ENTRY_PREFIX) ? decodeEntry(value) : [],
  )
}
