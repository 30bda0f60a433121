/**
 * A commit repeats each read of its transaction, to check that the result is still the one that the callback saw in the
 * preview. For a costly read, such as a count over many rows, that doubles the work.
 *
 * The preview of such a read therefore returns a guard, which records when the read ran and which rows it depends on. The
 * commit skips the read if no write since then matches the guard (docs/internals/design/collections/transactions.md). If
 * the guard cannot be checked, the commit repeats the read.
 */

import assert from 'node:assert/strict'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { expiryFieldOf, lifeSecondsOf } from '../../../collections/catalog/row-life.ts'
import type { RowOperation, ShardOutput } from '../../../collections/executor/program.ts'
import { ReadSet } from '../../../collections/executor/read-set.ts'
import { DataType } from '../../../collections/schema.ts'
import type { Watch, Watches } from '../../../collections/shard/watches.ts'
import type { ShardAttempt } from '../statements/shard-attempt.ts'
import { parsed } from '../statements/shard-routing.ts'

/**
 * Records that a read saw this version of the catalog and every record batch below `sequence`, and depends on the rows
 * that match `watches`. The client receives it with the preview, and sends it back with the commit.
 */
export type ReadGuard = readonly [catalogVersion: number, sequence: number, watches: Watches]

/** Beyond this many hashes or written rows, checking the guard of a read costs more than most reads. */
const GUARDED_ROWS_MAX = 2_048

/**
 * Builds the guard of a previewed read, or returns undefined if the commit must repeat the read. The read must not have
 * seen a row that its own transaction wrote.
 */
export function guardOf(
  { collection, sequence }: Pick<ShardAttempt, 'collection' | 'sequence'>,
  { watches, narrowed }: ShardOutput,
  catalogVersion: number,
): ReadGuard | undefined {
  // A guard detects only writes, so it cannot cover a table whose rows expire.
  if (
    sequence === null ||
    lifeSecondsOf(collection.properties) !== null ||
    expiryFieldOf(collection) !== null
  )
    return undefined
  const guard = [
    catalogVersion,
    sequence,
    narrowed === null || narrowed === 'all' ? watches : narrowed.watches,
  ]
  // Narrowed watches are complete only with the filter's predicate, which the committing node adds.
  return isGuard(guard, collection) ? guard : [catalogVersion, sequence, 'all']
}

/**
 * Validates a guard. A client can send any value, and the watches go on to the state machine, which can hash only integer
 * and string fields.
 */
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
    isListOf(
      watch?.hashes,
      GUARDED_ROWS_MAX,
      (hash: number) => typeof hash === 'number' && hash >>> 0 === hash,
    )
  const [, sequence, watches]: unknown[] = Array.isArray(guard) ? guard : []
  return (
    Number.isSafeInteger(sequence) &&
    Number(sequence) > 0 &&
    (watches === 'all' || isListOf(watches, schema.fields.length, isWatch))
  )
}

/**
 * Checks a guard against the writes between the preview and this attempt. If none affects the read, returns the guard's
 * watches, with which the shard checks any later write. Returns undefined if the read must be repeated.
 */
export function unchangedWatches(
  guard: unknown,
  { call, collection, shard, sequence: next }: ShardAttempt,
  read: RowOperation,
): Watches | undefined {
  assert(next !== null, 'a guard is checked up to the sequence of its attempt')
  if (!isGuard(guard, collection) || read.kind === 'reject') return undefined
  const [catalogVersion, sequence, watches] = guard
  if (catalogVersion !== call.catalog.known.version) return undefined
  if (sequence === next) return watches
  const written = call.feeds.feedOf(shard)?.rowsWrittenBetween(sequence, next) ?? 'any'
  if (written === 'any' || written.reduce((sum, { count }) => sum + count, 0) > GUARDED_ROWS_MAX)
    return undefined
  return parsed(() => new ReadSet().inherit(watches, read, collection.schema)).isAffectedBy(written)
    ? undefined
    : watches
}
