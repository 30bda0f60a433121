/** A plain model of two collections behind one alias, as the library's row calls see them. */
import { isDeepStrictEqual } from 'node:util'
import { toWideJson } from '../../src/base/json/wide-json.ts'
import type { Model } from './linearizability.ts'

export type Key = number | bigint
export type Value = Key | string | Date | null
/** A field without a value is absent, so adding a field changes no row. */
export type TableRow = { readonly id: Key; readonly [field: string]: Value }
export type Values = Readonly<Record<string, Value>>

export const OPERATORS = ['eq', 'ne', 'gt', 'gte', 'lt', 'lte'] as const
export type Test = {
  readonly field: string
  readonly operator: (typeof OPERATORS)[number]
  readonly value: Value
}
export type Chosen = readonly Key[] | Test

export type TableCall =
  | { readonly kind: 'upsert'; readonly row: TableRow }
  /** Its output is the generated ID. */
  | { readonly kind: 'insert'; readonly values: Values }
  | { readonly kind: 'update'; readonly chosen: Chosen; readonly values: Values }
  | { readonly kind: 'delete' | 'read' | 'count'; readonly chosen: Chosen }
  | { readonly kind: 'switch'; readonly target: number }
  /** Reads both collections by their names. */
  | { readonly kind: 'dump' }

/** Rows are in key order. */
export type Tables = { readonly target: number; readonly rows: readonly (readonly TableRow[])[] }

export function tableModel(initial: Tables): Model<Tables, TableCall, unknown> {
  return { initial, step, keyOf: toWideJson }
}

export function withoutNulls(row: object): TableRow {
  return Object.fromEntries(Object.entries(row).filter(([, value]) => value !== null)) as TableRow
}

function step(state: Tables, call: TableCall, output: unknown): Tables | null {
  const rows = state.rows[state.target] as readonly TableRow[]
  const replace = (removed: readonly TableRow[], added: readonly TableRow[]): Tables => {
    const next = [...rows.filter((row) => !removed.includes(row)), ...added.map(withoutNulls)]
    return {
      ...state,
      rows: state.rows.with(
        state.target,
        next.sort((left, right) => orderOf(left.id, right.id)),
      ),
    }
  }
  const select = (chosen: Chosen): TableRow[] => rows.filter((row) => isChosen(row, chosen))
  const returning = (expected: unknown, next = state): Tables | null =>
    isDeepStrictEqual(output, expected) ? next : null
  const found = 'chosen' in call ? select(call.chosen) : []
  switch (call.kind) {
    case 'upsert': {
      const stored = select([call.row.id])
      return replace(stored, [{ ...stored[0], ...call.row }])
    }
    case 'insert':
      return select([output as Key]).length > 0 ? null : replace([], [{ id: output as Key, ...call.values }])
    case 'update':
      return returning(
        found.length,
        replace(
          found,
          found.map((row) => ({ ...row, ...call.values })),
        ),
      )
    case 'delete':
      // A delete by ID has no count while the collection loads.
      return returning(
        output === null && Array.isArray(call.chosen) ? null : found.length,
        replace(found, []),
      )
    case 'read':
      return returning(
        'field' in call.chosen ? found : [...new Set(call.chosen.flatMap((id) => select([id])))],
      )
    case 'count':
      return returning(found.length)
    case 'switch':
      return { ...state, target: call.target }
    case 'dump':
      return returning(state.rows)
  }
}

function isChosen(row: TableRow, chosen: Chosen): boolean {
  if (!('field' in chosen)) return chosen.some((id) => orderOf(row.id, id) === 0)
  const order = orderOf(row[chosen.field] ?? null, chosen.value)
  return { eq: order === 0, ne: order !== 0, gt: order > 0, gte: order >= 0, lt: order < 0, lte: order <= 0 }[
    chosen.operator
  ]
}

/** JavaScript compares a bigint with a number exactly. NaN if only one side is null. */
function orderOf(left: Value, right: Value): number {
  if (left === null || right === null) return left === right ? 0 : Number.NaN
  return Number(left > right) - Number(left < right)
}
