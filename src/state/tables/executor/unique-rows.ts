/**
 * Checks unique constraints by looking up the values of a draft's rows, among the stored rows and the draft's own.
 *
 * A row conflicts with no other if it has a null in a constraint's fields, or fails the constraint's `where`.
 */

import { fieldsReadBy } from '../catalog/constraints.ts'
import type { UniqueRule } from '../catalog/tables.ts'
import { declaredOptions } from '../catalog/unique-declarations.ts'
import type { Field } from '../columns/schema.ts'
import { hasCompositeKey, idFieldOf, shardKeyOf } from '../columns/sharding.ts'
import type { Task } from '../common/task.ts'
import { type Expression, expressionOf } from '../filter/expression.ts'
import { allOf, anyOf } from '../filter/syntax/build-syntax.ts'
import { TABLE, worded } from '../refusals/explain.ts'
import { RequestError } from '../refusals/request-error.ts'
import type { Watch } from '../shard/watches.ts'
import { showValue } from '../values/bad-value.ts'
import { hashOfCell, type Key } from '../values/cells.ts'
import { storedValues } from '../values/stored-values.ts'
import type { Draft } from './draft.ts'
import type { RowQuery, RowStore } from './program.ts'
import { Rejection } from './rejection.ts'
import type { RowFilter } from './row-selection.ts'
import { type RowVersion, versionsOf } from './row-version.ts'
import { fieldIn, type TableLayout } from './table.ts'
import { coverageOf, equalTo, isCovered, type Tuple, tupleOf, watchedFields } from './unique-values.ts'

/**
 * The number of rows that one index lookup checks. It is lower for a compound constraint, whose filter has a term for
 * each row and evaluates all terms for every match.
 */
export const PROBE_ROWS = { single: 1_024, compound: 32 } as const

/** Throws a `Rejection` if the draft would leave two rows with equal values. Its versions before `from` have passed this check. */
export function* requireUnique(draft: Draft, from: number = 0): Task<void> {
  const { table, own } = draft
  const isLatest = (row: RowVersion): boolean => own.latest.get(row.keyIn(table)) === row
  const written = from === 0 ? [...own.latest.values()] : own.versions.slice(from).filter(isLatest)
  const rows = written.filter((row) => draft.isVisible(row))
  for (const rule of table.unique.filter((one) => draft.affected.includes(one))) {
    const found = yield* (from === 0 ? storedRivals : rivalsOf)(draft, rows, rule)
    // The checked rows come last, so that the error shows the value that one of them has.
    const rivals = from === 0 ? found : [...new Set(found).difference(new Set(rows))]
    requireDistinct(table, rivals.concat(rows), rule)
  }
}

/** The primary key, in the form of a constraint. */
export function keyRuleOf({ key }: TableLayout): UniqueRule {
  return { fields: [key.id] }
}

/** Throws a `Rejection` if rows with different keys have equal values. */
export function requireDistinct(table: TableLayout, rows: readonly RowVersion[], rule: UniqueRule): void {
  if (rows.length < 2) return
  const owners = new Map<Tuple, Key>()
  for (const row of rows) {
    const tuple = tupleOf(table, row, rule)
    const key = row.keyIn(table)
    if (tuple !== null && (owners.get(tuple) ?? key) !== key) throw violation(table, row, rule)
    owners.set(tuple, key)
  }
}

/** The rows whose primary key or unique values belong to an existing row, or to an earlier one of `rows` that has no conflict. */
export function* conflictingRows(
  draft: Draft,
  rows: readonly RowVersion[],
  onConflict: 'error' | 'ignore',
): Task<RowVersion[]> {
  const { table } = draft
  if (!table.isLoaded && table.unique.length === 0)
    throw new RequestError(
      'collectionNotLoaded',
      `table '${table.name}' is not loaded, so an insert cannot check whether its IDs are taken; call load() first, or pass onConflict: 'replace'`,
    )
  const checks: Check[] = []
  for (let at = -1; at < table.unique.length; at++) {
    const rule = at < 0 ? keyRuleOf(table) : (table.unique[at] as UniqueRule)
    const rivals = yield* rivalsOf(draft, rows, rule)
    // The rows of most inserts have ascending keys, and so cannot conflict with each other.
    if (rivals.length > 0 || (rows.length > 1 && (at >= 0 || !hasAscendingKeys(table, rows))))
      checks.push({ rule, taken: new Set(rivals.map((row) => tupleOf(table, row, rule))) })
  }
  return checks.length === 0 ? [] : rows.filter((row) => !takeValues(table, row, checks, onConflict))
}

function hasAscendingKeys(table: TableLayout, rows: readonly RowVersion[]): boolean {
  for (let at = 1; at < rows.length; at++)
    if ((rows[at - 1] as RowVersion).keyIn(table) >= (rows[at] as RowVersion).keyIn(table)) return false
  return true
}

/** The values that rows have taken under one rule. */
type Check = { readonly rule: UniqueRule; readonly taken: Set<Tuple> }

/** Adds the row's values to all checks, unless one of the values is taken. */
function takeValues(
  table: TableLayout,
  row: RowVersion,
  checks: readonly Check[],
  onConflict: 'error' | 'ignore',
): boolean {
  const tuples = checks.map(({ rule }) => tupleOf(table, row, rule))
  const failed = checks.find(({ taken }, at) => tuples[at] !== null && taken.has(tuples[at] as Tuple))
  if (failed !== undefined && onConflict === 'error') throw violation(table, row, failed.rule)
  if (failed === undefined)
    for (let at = 0; at < checks.length; at++) checks[at]?.taken.add(tuples[at] as Tuple)
  return failed === undefined
}

/** The stored and own rows that equal one of `rows` under `rule`. It may add own rows that only have the same hash. */
export function rivalsOf(draft: Draft, rows: readonly RowVersion[], rule: UniqueRule): Task<RowVersion[]> {
  const own =
    draft.writeCount === 0 ? [] : ownCandidates(draft, rows, rule).filter((row) => draft.isVisible(row))
  return storedRivals(draft, rows, rule, own)
}

/** A draft has its rows by key, so only other rules need an index of their values. */
function ownCandidates({ table, own }: Draft, rows: readonly RowVersion[], rule: UniqueRule): RowVersion[] {
  if (!isKeyRule(table, rule)) return own.candidates([watchOf(table, rows, rule)])
  const { latest } = own
  const found: RowVersion[] = []
  for (const key of keysOfRows(table, rows)) if (latest.has(key)) found.push(latest.get(key) as RowVersion)
  return found
}

function isKeyRule({ key }: TableLayout, { fields, folded, where }: UniqueRule): boolean {
  return fields.length === 1 && fields[0] === key.id && folded === undefined && where === undefined
}

function keysOfRows(table: TableLayout, rows: readonly RowVersion[]): Key[] {
  const keys = rows.map((row) => row.keyIn(table))
  return hasAscendingKeys(table, rows) ? keys : [...new Set(keys)]
}

/** The draft's own rows that equal `row` under `rule`. It watches the values too, so that a partial preview receives all such rows. */
export function ownRivals(draft: Draft, row: RowVersion, rule: UniqueRule): RowVersion[] {
  const { table } = draft
  const values = watchOf(table, [row], rule)
  if (draft.isWatching) draft.reads.add(values)
  return draft.own
    .candidates([values])
    .filter((own) => draft.isVisible(own) && tupleOf(table, own, rule) === tupleOf(table, row, rule))
}

/** Adds to `rivals` the stored rows that equal one of `rows` under `rule`, unless the draft replaces them. */
function* storedRivals(
  draft: Draft,
  rows: readonly RowVersion[],
  rule: UniqueRule,
  rivals: RowVersion[] = [],
): Task<RowVersion[]> {
  const { table, store, own } = draft
  watch(draft, rows, rule)
  const found = yield* rowsWithValues(store, rows, rule)
  watch(draft, found, keyRuleOf(table))
  for (const row of found) if (!own.latest.has(row.keyIn(table))) rivals.push(row)
  return rivals
}

/** Adds the values of `rows` in the rule's fields to the reads of a watching draft. A watch ignores the rule's `where`. */
function watch(draft: Draft, rows: readonly RowVersion[], rule: UniqueRule): void {
  if (draft.isWatching) draft.reads.add(watchOf(draft.table, rows, rule))
}

function watchOf(table: TableLayout, rows: readonly RowVersion[], rule: UniqueRule): Watch {
  const fields = watchedFields(rule)
  const hashes = rows.map((row) => (isCovered(table, row, rule) ? row.hash(table, fields) : null))
  return { fields, hashes: hashes.filter((hash) => hash !== null) }
}

/** The stored rows that equal one of `rows` under `rule`. */
export function rowsWithValues(
  store: RowStore,
  rows: readonly RowVersion[],
  rule: UniqueRule,
): Task<RowVersion[]> {
  const { table } = store
  const isByKey = isKeyRule(table, rule) && table.isLoaded && !table.hasDroppedPartitions
  return isByKey && rows.length <= PROBE_ROWS.single
    ? store.get(keysOfRows(table, rows), rule.fields, false)
    : probeValues(store, rows, rule)
}

function* probeValues(store: RowStore, rows: readonly RowVersion[], rule: UniqueRule): Task<RowVersion[]> {
  const { table } = store
  const fields = rule.fields.map((id) => fieldIn(table, id))
  const wanted = rows.filter(
    (row) => isCovered(table, row, rule) && fields.every((field) => row.cell(field) !== null),
  )
  const size = fields.length === 1 ? PROBE_ROWS.single : PROBE_ROWS.compound
  const found: RowVersion[] = []
  for (let from = 0; from < wanted.length; from += size) {
    if (from > 0) yield
    const query: RowQuery = {
      filter: equalToAny(table, wanted.slice(from, from + size), rule),
      fields: [table.key.id, ...fieldsReadBy(rule)],
      limit: Number.MAX_SAFE_INTEGER,
      isProbe: true,
    }
    for (const row of versionsOf(yield* store.query(query))) found.push(row)
  }
  return found
}

export function equalToAny(table: TableLayout, rows: readonly RowVersion[], rule: UniqueRule): RowFilter {
  const coverage = coverageOf(table, rule)
  const fields = rule.fields.map((id) => fieldIn(table, id))
  const branches = (fields.length === 1 ? [rows] : rows.map((row) => [row])).map((some) =>
    allOf([...fields.map((field) => equalTo(rule, field, some)), ...coverage]),
  )
  return everyRow(table, expressionOf(anyOf(branches)))
}

/** Builds a filter over all partitions of the table, including released ones. Throws if the table is not loaded. */
export function everyRow(
  { name, isLoaded, partitions, hasDroppedPartitions }: TableLayout,
  expression: Expression,
): RowFilter {
  if (!isLoaded)
    throw new RequestError('collectionNotLoaded', { kind: 'tableNotLoaded', name, neededFor: 'uniqueCheck' })
  return { expression, values: [], partitions: hasDroppedPartitions ? partitions : null }
}

export function violation(table: TableLayout, row: RowVersion, rule: UniqueRule): Rejection {
  const { name, schema, key } = table
  const checked = rule.fields.map((id) => fieldIn(table, id))
  const isComposite = hasCompositeKey(schema) && checked.length === 1 && checked[0]?.id === key.id
  const fields = isComposite ? [shardKeyOf(schema) as Field, idFieldOf(schema)] : checked
  const pairs = fields.map(
    (field) => `${field.name} = ${showValue(storedValues(field, [row.cell(field)])[0])}`,
  )
  const { where } = declaredOptions(schema, rule)
  const scope = where === undefined ? '' : ` among the rows where ${JSON.stringify(where)}`
  return new Rejection(
    'uniqueViolation',
    worded`duplicate value in ${TABLE} '${name}': ${pairs.join(', ')} must be unique${rule.folded ? ' in any letter case' : ''}${scope}`,
    fields.map((field) => field.name),
    hashOfCell(key, row.keyIn(table)),
  )
}
