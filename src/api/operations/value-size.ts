/** Estimates the bytes of plain data, for backpressure and for the size of a page. */
import { countFilterValues } from '../../collections/filter/limits.ts'

/** The estimated overhead of each value, in bytes. */
const VALUE_BYTES = 8
/** Deeper values are not counted. */
const DEPTH_MAX = 32
/** A longer list of numbers holds IDs or the values of a filter. */
const VECTOR_LENGTH_MAX = 32_768
/** An array may be a command, which every replica decodes, executes and stages. */
const ARRAY_WEIGHT = 4

export function sizeOf(value: unknown, ancestors: object[] = []): number {
  if (typeof value === 'string') return VALUE_BYTES + value.length
  if (typeof value !== 'object' || value === null) return VALUE_BYTES
  if (ArrayBuffer.isView(value)) return VALUE_BYTES + value.byteLength
  // An argument from the application's thread can be circular. Validation rejects it later.
  if (ancestors.length === DEPTH_MAX || ancestors.includes(value)) return VALUE_BYTES
  let bytes = VALUE_BYTES
  ancestors.push(value)
  for (const item of Array.isArray(value) ? value : Object.values(value))
    bytes += typeof item === 'number' ? VALUE_BYTES : sizeOf(item, ancestors)
  ancestors.pop()
  return bytes
}

/** The number of values that become objects when a call executes. */
export function countValues(value: unknown, ancestors: object[] = []): number {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return 1
  if (ancestors.length === DEPTH_MAX || ancestors.includes(value)) return 1
  const items: unknown[] = Array.isArray(value) ? value : Object.values(value)
  if (Array.isArray(value) && typeof items[0] === 'number' && items.length <= VECTOR_LENGTH_MAX) return 1
  let count =
    (Array.isArray(value) ? ARRAY_WEIGHT : 1) +
    countFilterValues((value as { readonly filter?: unknown }).filter)
  ancestors.push(value)
  for (const item of items) count += countValues(item, ancestors)
  ancestors.pop()
  return count
}
