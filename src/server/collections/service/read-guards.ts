/**
 * Lets a commit skip a read whose result cannot have changed since its preview (docs/internals/design/transactions.md).
 *
 * Failure model: a guard that cannot be checked fails, and the read is executed again.
 */
import type { Collection } from '../../../collections/catalog/collections.ts'
import { expiryFieldOf, lifeSecondsOf } from '../../../collections/catalog/row-life.ts'
import type { Rows } from '../../../collections/column.ts'
import { DataType } from '../../../collections/schema.ts'
import { matchesAny, type Watch } from '../../../collections/shard/watches.ts'
import { shardKeyOf } from '../../../collections/sharding.ts'
import type { ShardDraft } from './shard-draft.ts'

/** The read saw this version of the catalog, and every record batch below `sequence`. The client returns it unchanged. */
export type ReadGuard = readonly [catalogVersion: number, sequence: number, watches: readonly Watch[]]

/** Beyond this many hashes or written rows, comparing them costs more than most reads. */
const COMPARED_MAX = 2_048
const CHANGES_MAX = 128

export function guardOfDraft([draft]: readonly ShardDraft[], catalogVersion: number): ReadGuard | undefined {
  // The transaction's own rows may derive from stored rows that the read does not watch.
  if (draft === undefined || !draft.staged.isEmpty) return undefined
  // A guard has no predicates, so its watches would conflict with unrelated rows.
  if (draft.reads.narrowed !== null) return undefined
  return guardOf(draft.collection, [catalogVersion, draft.sequence, draft.watches])
}

/** Undefined if `candidate` is incomplete, or cannot guard a read of the collection. */
export function guardOf(collection: Collection, candidate: unknown): ReadGuard | undefined {
  // Rows expire without a write.
  const mayExpire = lifeSecondsOf(collection.properties) !== null || expiryFieldOf(collection) !== null
  const spansShards = collection.shardCount > 1 && shardKeyOf(collection.schema) === null
  return mayExpire || spansShards || !isGuard(candidate, collection) ? undefined : candidate
}

/** The watches come from a client and reach the state machine, which can hash only some types of columns. */
export function isGuard(guard: unknown, { schema }: Collection): guard is ReadGuard {
  const isListOf = (list: unknown, max: number, isValid: (item: never) => boolean): boolean =>
    Array.isArray(list) && list.length <= max && (list as never[]).findIndex((item) => !isValid(item)) < 0
  const isHashed = (field: number): boolean =>
    schema.fields.some(
      ({ id, type }) => id === field && (type === DataType.int64 || type === DataType.varChar),
    )
  const isWatch = (watch: Watch | null): boolean =>
    isListOf(watch?.fields, schema.fields.length, isHashed) &&
    watch?.fields.length !== 0 &&
    isListOf(watch?.hashes, COMPARED_MAX, (hash: number) => typeof hash === 'number' && hash >>> 0 === hash)
  const [, sequence, watches]: unknown[] = Array.isArray(guard) ? guard : []
  return (
    Number.isSafeInteger(sequence) && Number(sequence) > 0 && isListOf(watches, schema.fields.length, isWatch)
  )
}

/** Whether no stored write before the draft's sequence affects the read. The shard checks the later ones. */
export function holdsInStore([catalogVersion, sequence, watches]: ReadGuard, draft: ShardDraft): boolean {
  if (catalogVersion !== draft.call.catalog.known.version) return false
  if (sequence === draft.sequence) return true
  const written =
    draft.call.feeds.feedOf(draft.shard)?.rowsWrittenBetween(sequence, draft.sequence ?? 0) ?? 'any'
  return written !== 'any' && missesAll(watches, written)
}

/** Whether no earlier statement of the commit affects the read. */
export function holdsInDraft([, , watches]: ReadGuard, { staged }: ShardDraft): boolean {
  return staged.isEmpty || (staged.length <= CHANGES_MAX && missesAll(watches, staged.written()))
}

function missesAll(watches: readonly Watch[], written: readonly Rows[]): boolean {
  return written.reduce((sum, { count }) => sum + count, 0) <= COMPARED_MAX && !matchesAny(watches, written)
}
