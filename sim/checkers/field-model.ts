/**
 * A table whose fields change, for the linearizability checker. Fields are identified by position, so a rename changes nothing.
 *
 * A write is two steps within its call: the schema of one moment validates it and supplies its defaults, and it applies later. Making
 * a field required is three steps.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Model } from './linearizability.ts'

export type Cell = number | null
/** By the position of the field. An omitted field is absent. */
export type Cells = Readonly<Record<number, Cell>>

export type FieldState = {
  readonly nulls: 'accepted' | 'pending' | 'checked' | 'refused'
  /** Undefined until the first default. */
  readonly fallback?: Cell
  readonly isDropped?: true
}
export type FieldTable = {
  readonly fields: readonly FieldState[]
  readonly rows: Readonly<Record<number, Cells>>
  /** The validated writes that have not applied yet, by serial number. */
  readonly planned: Readonly<Record<number, Cells>>
}

type Write = 'insert' | 'upsert' | 'update'

export type FieldStep =
  | { readonly kind: 'plan'; readonly serial: number; readonly cells: Cells; readonly write: Write }
  | { readonly kind: 'apply'; readonly serial: number; readonly id: number; readonly isPartial: boolean }
  | { readonly kind: 'get'; readonly id: number }
  | { readonly kind: 'dump' }
  | {
      readonly kind: 'count' | 'default'
      readonly field: number
      readonly value: Cell
      readonly keepNulls?: boolean
    }
  | { readonly kind: 'drop' | 'optional' | 'declare' | 'check' | 'publish'; readonly field: number }

export function fieldModel(initial: FieldTable): Model<FieldTable, FieldStep, unknown> {
  return { initial, step: stepFields, keyOf: (state) => JSON.stringify(state) }
}

export function stepFields(state: FieldTable, step: FieldStep, output: unknown): FieldTable | null {
  const { fields, rows } = state
  const returning = (result: unknown, next = state): FieldTable | null =>
    isDeepStrictEqual(result, output) ? next : null
  switch (step.kind) {
    case 'plan': {
      const cells = validated(fields, step.cells, step.write)
      return cells === null
        ? returning(false)
        : returning(true, { ...state, planned: { ...state.planned, [step.serial]: cells } })
    }
    case 'apply': {
      const { [step.serial]: cells, ...planned } = state.planned
      if (cells === undefined) return null
      if (step.isPartial && rows[step.id] === undefined) return returning(0, { ...state, planned })
      if (fields.some(({ nulls }, at) => nulls === 'refused' && cells[at] === null)) return null
      return returning(1, { fields, planned, rows: { ...rows, [step.id]: { ...rows[step.id], ...cells } } })
    }
    case 'get':
      return returning(rows[step.id])
    case 'dump':
      return returning(rows)
    case 'count':
      return returning(Object.values(rows).filter((row) => row[step.field] === step.value).length)
    default:
      return changeField(state, step, output)
  }
}

function changeField(
  state: FieldTable,
  step: Extract<FieldStep, { readonly field: number }>,
  output: unknown,
): FieldTable | null {
  const at = step.field
  const field = state.fields[at] as FieldState
  const changed = (change: Partial<FieldState>, map = (cell: Cell): Cell => cell): FieldTable => {
    const mapped = (all: FieldTable['rows']): FieldTable['rows'] =>
      Object.fromEntries(
        Object.entries(all).map(([key, row]) => [
          key,
          row[at] === undefined ? row : { ...row, [at]: map(row[at]) },
        ]),
      )
    return {
      fields: state.fields.with(at, { ...field, ...change }),
      rows: mapped(state.rows),
      planned: mapped(state.planned),
    }
  }
  switch (step.kind) {
    case 'drop':
      return changed({ isDropped: true, nulls: 'accepted', fallback: null }, () => null)
    case 'default':
      if (field.fallback !== undefined) return changed({ fallback: step.value })
      if (step.value === null) return state
      return changed({ fallback: step.value }, (cell) => (step.keepNulls ? cell : (cell ?? step.value)))
    case 'declare':
      return field.nulls === 'accepted' ? changed({ nulls: 'pending' }) : null
    case 'check': {
      const isComplete = Object.values(state.rows).every((row) => row[at] !== null)
      return field.nulls === 'pending' && isComplete === output ? changed({ nulls: 'checked' }) : null
    }
    case 'publish': {
      const isValid = output === false || Object.values(state.rows).every((row) => row[at] !== null)
      return field.nulls === 'checked' && isValid ? changed({ nulls: output ? 'refused' : 'accepted' }) : null
    }
    default:
      return changed({ nulls: 'accepted' })
  }
}

/** Null if the write is refused. */
function validated(fields: readonly FieldState[], given: Cells, write: Write): Cells | null {
  const cells: Record<number, Cell> = {}
  for (const [at, { nulls, fallback = null, isDropped }] of fields.entries()) {
    const value = given[at]
    if (value === undefined && write === 'update') continue
    if (value === null && nulls !== 'accepted' && write !== 'insert') return null
    const cell = value === null && nulls === 'accepted' ? null : (value ?? fallback)
    if (cell === null ? nulls !== 'accepted' : isDropped) return null
    cells[at] = cell
  }
  return cells
}
