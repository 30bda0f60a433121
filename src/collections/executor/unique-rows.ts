/**
 * Two concurrent writes can each find a unique value free. A check of a unique constraint therefore both looks up the
 * draft's values and watches them, so that the shard refuses the second write.
 *
 * A row with a null in a constraint's fields conflicts with no other.
 */

import type { TemplateValue } from '../filter/syntax/parse-syntax.ts'
import { tableNotLoaded } from '../request/messages.ts'
import { RequestError } from '../request/request-error.ts'
import { DataType, type Field, type ScalarValue } from '../schema.ts'
import type { Watch } from '../shard/watches.ts'
import { hasCompositeKey, idFieldOf, shardKeyOf } from '../sharding.ts'
import type { Task } from '../task.ts'
import { showValue } from '../values/bad-value.ts'
import type { Cell, Key } from '../values/cells.ts'
import { storedValues } from '../values/stored-values.ts'
import type { Draft } from './draft.ts'
import type { RowFilter, RowQuery, RowStore } from './program.ts'
import { Rejection } from './rejection.ts'
import { type RowVersion, TOMBSTONE, versionsOf } from './row-version.ts'
import { fieldIn, idsOfFields, type Table } from './table.ts'

/**
 * The number of rows that one index lookup checks. It is lower for a compound constraint, whose filter has a term for
 * each row and evaluates all terms for every match.
 */
const PROBE_ROWS = { single: 1_024, compound: 32 }

/** A row's values in a list of fields, combined into one value that can be a Map key. Null if one of them is null. */
type Tuple = Cell

/** Throws a `Rejection` if the draft would leave two rows with equal values. */
export function* requireUnique(draft: Draft): Task<void> {
  for (const fields of affectedConstraints(draft)) {
    const rows = [...draft.own.latest.values()].filter((row) => draft.isVisible(row))
    requireDistinct(draft.table, (yield* storedRivals(draft, rows, fields)).concat(rows), fields)
  }
}

/**
 * As `requireUnique`, but also for the state after each statement. It checks that no value passes from one row to another, and so
 * rejects some valid sequences.
 */
export function* requireUniqueThroughout(draft: Draft): Task<void> {
  for (const fields of affectedConstraints(draft)) {
    const versions = draft.own.versions.filter(({ partition }) => partition !== TOMBSTONE)
    watch(draft, versions, fields)
    requireDistinct(
      draft.table,
      versions.concat(yield* rowsWithValues(draft.store, versions, fields)),
      fields,
    )
  }
}

function affectedConstraints({ table, affected }: Draft): Field[][] {
  return table.unique
    .filter((ids) => affected.includes(ids))
    .map((ids) => ids.map((id) => fieldIn(table, id)))
}

/** Throws a `Rejection` if rows with different keys have equal values. */
export function requireDistinct(table: Table, rows: readonly RowVersion[], fields: readonly Field[]): void {
  const owners = new Map<Tuple, Key>()
  for (const row of rows) {
    const tuple = tupleOf(row, fields)
    const key = row.keyIn(table)
    if (tuple !== null && (owners.get(tuple) ?? key) !== key) throw violation(table, row, fields)
    owners.set(tuple, key)
  }
}

/** The rows whose primary key or unique values belong to an existing row, or to an earlier one of `rows` that has no conflict. */
export function* conflictingRows(
  draft: Draft,
  rows: readonly RowVersion[],
  onConflict: 'error' | 'ignore',
): Task<ReadonlySet<RowVersion>> {
  const { table } = draft
  const checks: { readonly fields: readonly Field[]; readonly taken: Set<Tuple> }[] = []
  for (const ids of [[table.key.id], ...table.unique]) {
    const fields = ids.map((id) => fieldIn(table, id))
    const rivals = yield* rivalsOf(draft, rows, fields)
    checks.push({ fields, taken: new Set(rivals.map((row) => tupleOf(row, fields))) })
  }
  const conflicting = new Set<RowVersion>()
  for (const row of rows) {
    const tuples = checks.map(({ fields }) => tupleOf(row, fields))
    const failed = checks.find(({ taken }, at) => tuples[at] !== null && taken.has(tuples[at] as Tuple))
    if (failed === undefined) for (const [at, { taken }] of checks.entries()) taken.add(tuples[at] as Tuple)
    else if (onConflict === 'error') throw violation(table, row, failed.fields)
    else conflicting.add(row)
  }
  return conflicting
}

/** The stored and own rows that equal one of `rows` in `fields`. A hash collision may add other own rows. */
export function* rivalsOf(
  draft: Draft,
  rows: readonly RowVersion[],
  fields: readonly Field[],
): Task<RowVersion[]> {
  const own = draft.own.candidates([watchOf(rows, fields)]).filter((row) => draft.isVisible(row))
  return own.concat(yield* storedRivals(draft, rows, fields))
}

/** The draft's own rows that equal `row` in `fields`. It watches the values too, so that a partial preview receives all such rows. */
export function ownRivals(draft: Draft, row: RowVersion, fields: readonly Field[]): RowVersion[] {
  const values = watchOf([row], fields)
  draft.reads.add(values)
  return draft.own
    .candidates([values])
    .filter((own) => draft.isVisible(own) && tupleOf(own, fields) === tupleOf(row, fields))
}

/** The stored rows that equal one of `rows` in `fields`, unless the draft replaces them. */
function* storedRivals(
  draft: Draft,
  rows: readonly RowVersion[],
  fields: readonly Field[],
): Task<RowVersion[]> {
  const { table, store, own } = draft
  watch(draft, rows, fields)
  const found = yield* rowsWithValues(store, rows, fields)
  watch(draft, found, [table.key])
  return found.filter((row) => !own.latest.has(row.keyIn(table)))
}

/** Makes the draft conflict with any concurrent write of a row that equals one of `rows` in `fields`. */
function watch(draft: Draft, rows: readonly RowVersion[], fields: readonly Field[]): void {
  draft.reads.add(watchOf(rows, fields))
}

function watchOf(rows: readonly RowVersion[], fields: readonly Field[]): Watch {
  return {
    fields: idsOfFields(fields),
    hashes: rows.map((row) => row.hash(fields)).filter((hash) => hash !== null),
  }
}

/** The stored rows that equal one of `rows` in `fields`. */
export function* rowsWithValues(
  store: RowStore,
  rows: readonly RowVersion[],
  fields: readonly Field[],
): Task<RowVersion[]> {
  const { table } = store
  if (
    fields.length === 1 &&
    fields[0]?.id === table.key.id &&
    table.isLoaded &&
    !table.hasDroppedPartitions &&
    rows.length <= PROBE_ROWS.single
  )
    return yield* store.get([...new Set(rows.map((row) => row.keyIn(table)))], [table.key.id], false)
  const wanted = rows.filter((row) => fields.every((field) => row.cell(field) !== null))
  const size = fields.length === 1 ? PROBE_ROWS.single : PROBE_ROWS.compound
  const found: RowVersion[] = []
  for (let from = 0; from < wanted.length; from += size) {
    if (from > 0) yield
    const filter = equalToAny(table, wanted.slice(from, from + size), fields)
    const query: RowQuery = {
      filter,
      fields: [table.key.id, ...idsOfFields(fields)],
      limit: Number.MAX_SAFE_INTEGER,
      isProbe: true,
    }
    for (const row of versionsOf(yield* store.query(query))) found.push(row)
  }
  return found
}

/** A row's value as a filter takes it. */
export function operandOf(row: RowVersion, field: Field): ScalarValue {
  return field.type === DataType.bool ? row.cell(field) === 1 : (row.cell(field) as Key)
}

function equalToAny(table: Table, rows: readonly RowVersion[], fields: readonly Field[]): RowFilter {
  const values: [string, TemplateValue][] = []
  const bind = (value: TemplateValue): string => `{v${values.push([`v${values.length}`, value]) - 1}}`
  const [first] = fields as [Field]
  const expression =
    fields.length === 1 && rows.length > 1
      ? `${first.name} in ${bind(rows.map((row) => operandOf(row, first)))}`
      : rows
          .map(
            (row) =>
              `(${fields.map((field) => `${field.name} == ${bind(operandOf(row, field))}`).join(' and ')})`,
          )
          .join(' or ')
  return everyRow(table, expression, values)
}

/** Builds a filter over all partitions of the table, including released ones. Throws if the table is not loaded. */
export function everyRow(
  { name, isLoaded, partitions, hasDroppedPartitions }: Table,
  expression: string,
  values: RowFilter['values'] = [],
): RowFilter {
  if (!isLoaded)
    throw new RequestError(
      'collectionNotLoaded',
      tableNotLoaded(name, 'load it, so that its rows can be checked for duplicates'),
    )
  return { expression, values, partitions: hasDroppedPartitions ? partitions : null }
}

export function tupleOf(row: RowVersion, fields: readonly Field[]): Tuple {
  if (fields.length === 1) return row.cell(fields[0] as Field)
  const cells = fields.map((field) => row.cell(field))
  return cells.includes(null) ? null : JSON.stringify(cells.map(String))
}

export function violation(
  { name, schema, key }: Table,
  row: RowVersion,
  checked: readonly Field[],
): Rejection {
  const isComposite = hasCompositeKey(schema) && checked.length === 1 && checked[0]?.id === key.id
  const fields = isComposite ? [shardKeyOf(schema) as Field, idFieldOf(schema)] : checked
  const pairs = fields.map(
    (field) => `${field.name} = ${showValue(storedValues(field, [row.cell(field)])[0])}`,
  )
  return new Rejection(
    'uniqueViolation',
    `duplicate value in collection '${name}': ${pairs.join(', ')} must be unique`,
    fields.map((field) => field.name),
  )
}
