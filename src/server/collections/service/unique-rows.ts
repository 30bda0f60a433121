/** Checks the rows of a draft against unique constraints. A row with a null in a constraint's fields conflicts with no other. */

import { type Collection, fieldWithId } from '../../../collections/catalog/collections.ts'
import { constraintsOf } from '../../../collections/catalog/constraints.ts'
import type { Column, Rows } from '../../../collections/column.ts'
import { gatherColumn } from '../../../collections/gather-rows.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { type Field, primaryKeyOf, type ScalarValue } from '../../../collections/schema.ts'
import { hasCompositeKey, idFieldOf, isKeyField, shardKeyOf } from '../../../collections/sharding.ts'
import { showValue } from '../../../collections/values/bad-value.ts'
import { storedValues } from '../../../collections/values/stored-values.ts'
import type { RowChoice } from '../view-messages.ts'
import { Rejection } from './mutation.ts'
import type { ShardDraft } from './shard-draft.ts'
import { keysOf, scalarsOf, withFields } from './staged-rows.ts'

/** The rows per index lookup. Each term of a compound lookup is evaluated for every match, so it takes fewer. */
const PROBE_ROWS = { single: 1_024, compound: 32 }

/** Throws a `Rejection` if the draft would leave two rows with equal values. */
export async function requireUnique(draft: ShardDraft): Promise<void> {
  const { collection, staged, assigned } = draft
  for (const { fields } of constraintsOf(collection).unique) {
    if (!fields.some((id) => assigned.has(id))) continue
    const rows = staged.rows(staged.keys(), fields)
    requireDistinct(collection, rows, fields, await storedTuples(draft, rows, fields))
  }
}

/**
 * As `requireUnique`, but also for the state after each staged change. It checks that no value passes from one row to another,
 * and so rejects some valid sequences.
 */
export async function requireUniqueThroughout(draft: ShardDraft): Promise<void> {
  const { collection, staged, assigned } = draft
  for (const { fields } of constraintsOf(collection).unique) {
    if (!fields.some((id) => assigned.has(id))) continue
    const owners = new Map<string | null, unknown>()
    const claim = (some: Rows): void => {
      const keys = keysOf(collection.schema, some)
      for (const [row, tuple] of tuplesOf(some, fields).entries()) {
        if (tuple !== null && (owners.get(tuple) ?? keys[row]) !== keys[row])
          throw violation(collection, some, fields, row)
        owners.set(tuple, keys[row])
      }
    }
    const versions = staged.versions(fields)
    claim(versions)
    draft.watch(versions, fields)
    for await (const found of rowsWithValues(draft, versions, fields)) claim(found)
  }
}

export function requireDistinct(
  collection: Collection,
  rows: Rows,
  fields: readonly number[],
  taken: Set<string> = new Set(),
): void {
  for (const [row, tuple] of tuplesOf(rows, fields).entries()) {
    if (tuple === null) continue
    if (taken.has(tuple)) throw violation(collection, rows, fields, row)
    taken.add(tuple)
  }
}

/** The rows whose primary key or unique values belong to an existing row, or to an earlier one of `given` that has no conflict. */
export async function conflictingRows(
  draft: ShardDraft,
  given: Rows,
  onConflict: 'error' | 'ignore',
): Promise<ReadonlySet<number>> {
  const { collection, staged } = draft
  const { schema } = collection
  const key = [primaryKeyOf(schema).id]
  const lists = [key, ...constraintsOf(collection).unique.map(({ fields }) => fields)]
  const rows = withFields(
    given,
    schema.fields.filter((field) => isKeyField(field) || lists.flat().includes(field.id)),
  )
  const checks = await Promise.all(
    lists.map(async (fields) => {
      const taken = await storedTuples(draft, rows, fields)
      const own = staged.rows(staged.keysLike(rows, fields), fields)
      for (const tuple of tuplesOf(own, fields)) if (tuple !== null) taken.add(tuple)
      return { fields, taken: taken as Set<string | null | undefined>, tuples: tuplesOf(rows, fields) }
    }),
  )
  const conflicting = new Set<number>()
  for (let row = 0; row < rows.count; row++) {
    const failed = checks.find(({ taken, tuples }) => tuples[row] !== null && taken.has(tuples[row]))
    if (failed === undefined) for (const { taken, tuples } of checks) taken.add(tuples[row])
    else if (onConflict === 'error') throw violation(collection, rows, failed.fields, row)
    else conflicting.add(row)
  }
  return conflicting
}

/** The values of `rows` that stored rows have, unless the draft replaces those. */
async function storedTuples(draft: ShardDraft, rows: Rows, fields: readonly number[]): Promise<Set<string>> {
  const taken = new Set<string>()
  draft.watch(rows, fields)
  for await (const found of rowsWithValues(draft, rows, fields)) {
    draft.watch(found)
    const keys = keysOf(draft.collection.schema, found)
    const replaced = new Set<unknown>(draft.staged.keys(keys))
    for (const [row, tuple] of tuplesOf(found, fields).entries())
      if (tuple !== null && !replaced.has(keys[row])) taken.add(tuple)
  }
  return taken
}

/** Yields the stored rows that equal one of `rows` in `fields`. Rows with equal values are in the same part. */
export async function* rowsWithValues(
  draft: ShardDraft,
  rows: Rows,
  fields: readonly number[],
): AsyncGenerator<Rows> {
  const { collection } = draft
  const names = fields.map((id) => (fieldWithId(collection, id) as Field).name)
  const wanted = valuesOf(rows, fields).filter((values) => values !== null)
  const size = fields.length === 1 ? PROBE_ROWS.single : PROBE_ROWS.compound
  for (let from = 0; from < wanted.length; from += size) {
    const part = wanted.slice(from, from + size)
    const terms = (row: number): string => names.map((name, at) => `${name} == {v${row}_${at}}`).join(' and ')
    const choice =
      fields.length === 1
        ? everyRow(collection, `${names[0]} in {v}`, new Map([['v', part.flat()]]))
        : everyRow(
            collection,
            part.map((_, row) => `(${terms(row)})`).join(' or '),
            new Map(part.flatMap((values, row) => values.map((value, at) => [`v${row}_${at}`, value]))),
          )
    yield await draft.readStored({ kind: 'query', choice, fields, limit: Number.MAX_SAFE_INTEGER })
  }
}

/** Includes the rows of released partitions. */
export function everyRow(
  { name, loaded, partitions, hasDroppedPartitions }: Collection,
  expression: string,
  values: RowChoice['values'],
): RowChoice {
  if (loaded === null)
    throw new RequestError(
      'collectionNotLoaded',
      `collection not loaded[collection=${name}]; load it, so that its rows can be checked for duplicates`,
    )
  return { expression, values, partitions: hasDroppedPartitions ? partitions.map(({ id }) => id) : null }
}

function valuesOf({ count, columns }: Rows, fields: readonly number[]): (ScalarValue[] | null)[] {
  const scalars = fields.map((id) => scalarsOf(columns.get(id) as Column))
  return Array.from({ length: count }, (_, row) => {
    const values = scalars.map((column) => column[row] ?? null)
    return values.every((value) => value !== null) ? values : null
  })
}

function tuplesOf(rows: Rows, fields: readonly number[]): (string | null)[] {
  return valuesOf(rows, fields).map((values) => values && JSON.stringify(values.map(String)))
}

function violation(
  collection: Collection,
  { columns }: Rows,
  checked: readonly number[],
  row: number,
): Rejection {
  const { schema } = collection
  const isComposite = hasCompositeKey(schema) && checked.join() === String(primaryKeyOf(schema).id)
  const fields = isComposite ? [(shardKeyOf(schema) as Field).id, idFieldOf(schema).id] : checked
  const pairs = fields.map((id) => {
    const field = fieldWithId(collection, id) as Field
    const [value] = storedValues(field, gatherColumn(columns.get(id) as Column, Uint32Array.of(row)))
    return `${field.name} = ${showValue(value)}`
  })
  return new Rejection(
    'uniqueViolation',
    `duplicate value in collection '${collection.name}': ${pairs.join(', ')} must be unique`,
    fields.map((id) => (fieldWithId(collection, id) as Field).name),
  )
}
