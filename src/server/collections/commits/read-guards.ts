/**
 * Lets a commit skip a costly read whose result cannot have changed since its preview (docs/internals/design/collections/transactions.md).
 *
 * Failure model: a guard that cannot be checked fails, and the read is executed again.
 */

import assert from 'node:assert/strict'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { expiryFieldOf, lifeSecondsOf } from '../../../collections/catalog/row-life.ts'
import type { RowOperation, ShardOutput } from '../../../collections/executor/program.ts'
import { ReadSet } from '../../../collections/executor/read-set.ts'
import { DataType } from '../../../collections/schema.ts'
import type { Watch, Watches } from '../../../collections/shard/watches.ts'
import type { PlannedShard, ShardAttempt } from '../statements/shard-attempt.ts'
import { parsed } from '../statements/shard-routing.ts'

/** The read saw this version of the catalog, and every record batch below `sequence`. The client returns it unchanged. */
export type ReadGuard = readonly [catalogVersion: number, sequence: number, watches: Watches]

/** Beyond this many hashes or written rows, checking the guard of a read costs more than most reads. */
const GUARDED_ROWS_MAX = 2_048

/** For a read that has seen no row of its transaction. Undefined if no guard can cover it. */
export function guardOf(
  { call, collection, sequence }: Pick<PlannedShard, 'call' | 'collection'> & Pick<ShardAttempt, 'sequence'>,
  { watches, narrowed }: ShardOutput,
  catalogVersion: number,
): ReadGuard | undefined {
  // Rows expire without a write.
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
  // An earlier release would not add the predicate of the filter.
  if (narrowed !== null && call.clusterVersion() < FEATURE_VERSIONS.executor) return undefined
  return isGuard(guard, collection) ? guard : [catalogVersion, sequence, 'all']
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

/** The watches of the guard, unless a stored write before the attempt's sequence affects the read. The shard checks the later ones. */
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
