/** Validates and resolves the names by which clients refer to snapshots. Throws `ChangeRefused`. */

import { notFound } from '../../../state/tables/catalog/change-collections.ts'
import {
  type Collection,
  type Collections,
  collectionNamed,
  collectionWithId,
  databaseNamed,
} from '../../../state/tables/catalog/collections.ts'
import { databaseNotFound, snapshotNotFound, tableNotFound } from '../../../state/tables/request/messages.ts'
import { isSameName } from '../../../state/tables/snapshot/change-restores.ts'
import {
  type CollectionSnapshot,
  type CollectionSnapshotState,
  isVisible,
  ownerIdOf,
  type QualifiedName,
} from '../../../state/tables/snapshot/snapshot-state.ts'
import { ChangeRefused } from '../../tables/collection-catalog.ts'
import type { CollectionRef, SnapshotRef } from '../../tables/service/snapshot-calls.ts'

const NAME_CHARS_MAX = 255

/** `state` must have been read after `collections`, so that it knows of every drop that they reflect. */
export type Catalogs = { readonly collections: Collections; readonly state: CollectionSnapshotState }

/** Validates a name. Milvus clients match on the beginnings of these error messages. */
export function checkName(what: 'snapshot' | 'collection', name: string): void {
  if (name.trim() === '') throw invalid(`${what} name should be not empty`)
  if (name.length > NAME_CHARS_MAX)
    throw invalid(`the length of ${what} name must be not greater than limit (${NAME_CHARS_MAX} characters)`)
  if (!/^[A-Za-z_]/.test(name))
    throw invalid(`the first character of ${what} name must be an underscore or letter: '${name}'`)
  if (!/^\w+$/.test(name))
    throw invalid(`${what} name can only contain letters, digits and underscores: '${name}'`)
}

export function checkSeconds(parameter: string, seconds: number, max: number): void {
  if (!Number.isInteger(seconds) || seconds < 0 || seconds > max)
    throw invalid(`${parameter} must be a non-negative integer and must not exceed ${max}; got ${seconds}`)
}

export function invalid(message: string): ChangeRefused {
  return new ChangeRefused('invalid', message)
}

export function collectionNotFound(
  collections: Collections,
  { database, collection }: QualifiedName,
): ChangeRefused {
  const { refusal } = notFound(collections, database, collection)
  return new ChangeRefused(
    refusal,
    refusal === 'databaseNotFound'
      ? databaseNotFound(database)
      : tableNotFound(database, collection, 'change'),
  )
}

export function objectsMissing({
  name,
  url,
}: {
  readonly name: string
  readonly url: string
}): ChangeRefused {
  return new ChangeRefused(
    'snapshotNotFound',
    `snapshot not found: the objects of ${name} are missing from ${url}; copy them back, or drop the snapshot`,
  )
}

/** The current name of a snapshot's collection, or its last one. Null if the collection is newer than `collections`. */
export function ownerOf(collections: Collections, snapshot: CollectionSnapshot): QualifiedName | null {
  const live = collectionWithId(collections, ownerIdOf(snapshot))
  return snapshot.dropped ?? (live === null ? null : { database: live.database, collection: live.name })
}

/**
 * Returns null if no collection has the name. Throws if the name now belongs to a different collection than at the privilege
 * check.
 */
export function liveCollection(collections: Collections, ref: CollectionRef): Collection | null {
  const live = collectionNamed(collections, ref.database, ref.collection)
  if (ref.authorizedId !== undefined && ref.authorizedId !== (live?.id ?? null))
    throw collectionNotFound(collections, ref)
  return live
}

/** The snapshots of dropped collections with this name, oldest first, and then those of the existing collection. */
export function snapshotsOf(
  { collections, state }: Catalogs,
  ref: CollectionRef,
): readonly CollectionSnapshot[] {
  const live = liveCollection(collections, ref)
  const visible = state.snapshots.filter(isVisible)
  const own = visible.filter((one) => ownerIdOf(one) === live?.id)
  if (live !== null && ref.hidesReplaced === true) return own
  // Grants on a database do not cover the snapshots of a dropped database with the same name.
  const sinceMs =
    ref.authorizedId === undefined
      ? 0
      : (databaseNamed(collections, ref.database)?.createdMs ?? Number.POSITIVE_INFINITY)
  const retained = visible.filter(
    (one) =>
      one.dropped !== null &&
      isSameName(one.dropped, ref) &&
      one.dropped.atMs >= sinceMs &&
      !own.includes(one),
  )
  if (live === null && retained.length === 0) throw collectionNotFound(collections, ref)
  return [...retained, ...own]
}

export function findSnapshot(catalogs: Catalogs, ref: SnapshotRef): CollectionSnapshot | null {
  if (!/^\d+$/.test(ref.name)) checkName('snapshot', ref.name)
  return (
    snapshotsOf(catalogs, ref).findLast(({ id, name }) => name === ref.name || String(id) === ref.name) ??
    null
  )
}

export function requireSnapshot(catalogs: Catalogs, ref: SnapshotRef): CollectionSnapshot {
  const found = findSnapshot(catalogs, ref)
  if (found !== null) return found
  throw new ChangeRefused('snapshotNotFound', snapshotNotFound(ref.collection, ref.name))
}
