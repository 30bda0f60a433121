/**
 * A row that a backfill has not passed may already have its value, because the application's new code or the step itself has
 * written it. The function's result cannot show that: it may be random, or depend on a field that the step has dropped. What
 * the backfill has overwritten can. If it has replaced only null and one other value in a field, such as the field's default,
 * then these are the placeholders, and a row with any other value has one of its own.
 */
import type { Row } from '../../../api/api.ts'
import { toWideJson } from '../../../base/json/wide-json.ts'
import { digestOf, type Entry } from '../step-record.ts'

/** Stands for a field in which the backfill has replaced different values, so that any value may be an outdated one. */
const VARIOUS = '*'

type Overwritten = NonNullable<Entry['overwritten']>

/**
 * Adds the values that a batch replaces to those of the earlier batches. `changedFields` has the fields that change in each of
 * `rows`. Returns `earlier` itself if the batch adds nothing, so that the caller can skip the write to the journal.
 */
export function withOverwritten(
  earlier: Overwritten | undefined,
  rows: readonly Row[],
  changedFields: readonly (readonly string[])[],
): Overwritten {
  const digests = new Map(earlier)
  for (const [at, row] of rows.entries())
    for (const field of changedFields[at] ?? []) {
      const known = digests.get(field)
      if (known === VARIOUS || (row[field] ?? null) === null) continue
      const digest = digestOf(toWideJson(row[field]))
      digests.set(field, (known ?? digest) === digest ? digest : VARIOUS)
    }
  const isSame =
    earlier?.length === digests.size && earlier.every(([field, one]) => digests.get(field) === one)
  return isSame ? earlier : [...digests]
}

/** Whether the row's value in `field` is one that the backfill may be meant to replace. */
export function isPlaceholder({ overwritten, sample }: Entry, row: Row, field: string): boolean {
  if (overwritten === undefined || sample?.fields.includes(field) !== true) return true
  if ((row[field] ?? null) === null) return true
  const [, digest] = overwritten.find(([one]) => one === field) ?? []
  return digest === VARIOUS || digest === digestOf(toWideJson(row[field]))
}
