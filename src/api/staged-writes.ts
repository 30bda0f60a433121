/**
 * Decides whether a client can answer a transaction's write without the node. It accepts only a subset of the valid writes, so the
 * node still reports every error. A wrong decision costs another attempt, because the commit validates and executes the write.
 */
import { isDate, isFloat32Array } from 'node:util/types'
import { DataType } from '../collections/schema.ts'
import type { Id, Row } from './api.ts'
import { isPlainObject } from './arguments.ts'
import { sizeOf } from './operations/value-size.ts'
import type { RowChange } from './operations/write-operations.ts'
import { partsOf } from './write-arguments.ts'

/** `size`: the dimension of a vector, or the maximum bytes of a string. */
type LayoutField = {
  readonly name: string
  readonly type: DataType
  readonly size: number
  readonly isNullable: boolean
  readonly isRequired: boolean
}

/** What a client needs to know of a collection. `methods` are the writes that it may stage. */
export type Layout = {
  readonly catalogVersion: number
  readonly key: string
  readonly methods: readonly string[]
  readonly hasDynamicField: boolean
  readonly fields: readonly LayoutField[]
}

export const STAGED_ROWS_MAX = 256
const STAGED_BYTES_MAX = 32 * 1024
/** A larger increment is previewed, because it is more likely to overflow. */
const AMOUNT_MAX = 2 ** 32
const JSON_DEPTH_MAX = 8
const DATE_MS_MAX = Date.UTC(9999, 0)
const UTF8_BYTES_PER_CHAR_MAX = 3
const STAGED_OPTIONS = ['changes', 'increments', 'strictFields', 'onConflict']

export function isStagedId(id: unknown): id is Id {
  return typeof id === 'string' ? id.isWellFormed() : Number.isSafeInteger(id) && !Object.is(id, -0)
}

/** The IDs of the rows that the change writes, or null if it needs a preview. `present`: the rows that the attempt knows to exist. */
export function stagedIds(
  change: RowChange,
  layout: Layout,
  present: ReadonlySet<unknown> | undefined,
): Id[] | null {
  const { method, rows, required = [], options } = partsOf(change)
  if (!Array.isArray(rows) || rows.length === 0 || rows.length > STAGED_ROWS_MAX) return null
  if (
    !layout.methods.includes(method) ||
    !Object.keys(options).every((name) => STAGED_OPTIONS.includes(name))
  )
    return null
  if ('onConflict' in options && (method !== 'Insert' || options.onConflict !== 'replace')) return null
  const isPut = method === 'Insert' || method === 'Upsert'
  const ids: unknown[] = isPut ? rows.map((row: Row) => row[layout.key]) : [...rows]
  if (!ids.every(isStagedId) || new Set(ids).size < ids.length) return null
  const { changes = {}, increments = [] } = options
  if (sizeOf(isPut ? rows : changes) > STAGED_BYTES_MAX) return null
  const isValid = isPut
    ? rows.every((row: Row) => isComplete(row, layout, required) && hasValidValues(row, layout, required))
    : ids.every((id) => present?.has(id)) &&
      !Object.hasOwn(changes, layout.key) &&
      hasValidValues(changes, layout, required) &&
      increments.every(([name, by]) => name !== layout.key && isValidAmount(fieldOf(layout, name), by))
  return isValid ? ids : null
}

function fieldOf({ fields }: Layout, name: string): LayoutField | undefined {
  return fields.find((field) => field.name === name)
}

function isComplete(row: Row, layout: Layout, required: readonly string[]): boolean {
  const has = (name: string): boolean => Object.hasOwn(row, name) && row[name] !== undefined
  // A column that is neither nullable nor required has a default.
  return (
    layout.fields.every(({ name, isRequired }) => !isRequired || has(name)) &&
    required.every((name) => has(name) || fieldOf(layout, name)?.isNullable === false)
  )
}

function hasValidValues(row: Row, layout: Layout, required: readonly string[]): boolean {
  return Object.keys(row).every((name) => {
    const [field, value] = [fieldOf(layout, name), row[name]]
    if (value === undefined) return true
    if (value === null && required.includes(name)) return false
    if (field === undefined) return layout.hasDynamicField && !name.startsWith('$') && isJson(value, 0)
    return value === null ? field.isNullable : isValidValue(field, value)
  })
}

function isValidAmount(field: LayoutField | undefined, by: unknown): boolean {
  const isNumeric = field?.type === DataType.int64 || field?.type === DataType.double
  return isNumeric && isValidValue(field, by) && Math.abs(by as number) <= AMOUNT_MAX
}

function isValidValue({ type, size }: LayoutField, value: unknown): boolean {
  switch (type) {
    case DataType.bool:
      return typeof value === 'boolean'
    case DataType.int64:
      return Number.isSafeInteger(value)
    case DataType.double:
      return Number.isFinite(value)
    case DataType.varChar:
      return typeof value === 'string' && value.length * UTF8_BYTES_PER_CHAR_MAX <= size
    case DataType.timestamptz:
      return isDate(value) && value.getTime() >= 0 && value.getTime() < DATE_MS_MAX
    case DataType.json:
      return isJson(value, 0)
    case DataType.floatVector:
      return (
        (Array.isArray(value) || isFloat32Array(value)) &&
        value.length === size &&
        [...value].every(isFloat32)
      )
    default:
      return false
  }
}

function isFloat32(value: unknown): boolean {
  return typeof value === 'number' && Number.isFinite(Math.fround(value))
}

function isJson(value: unknown, depth: number): boolean {
  if (Array.isArray(value) || isPlainObject(value))
    return depth < JSON_DEPTH_MAX && Object.values(value).every((item) => isJson(item, depth + 1))
  return value === null || typeof value === 'string' || typeof value === 'boolean' || Number.isFinite(value)
}
