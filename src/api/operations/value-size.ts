/** Estimates the bytes of plain data, for backpressure and for the size of a page. */
import { countFilterValues } from '../../state/tables/filter/limits.ts'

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
  if (Array.isArray(value))
    for (let at = 0; at < value.length; at++) {
      const item: unknown = value[at]
      // A vector has hundreds of numbers, which need no call each.
      bytes += typeof item === 'number' ? VALUE_BYTES : sizeOf(item, ancestors)
    }
  else for (const name in value) bytes += sizeOf(value[name as keyof object], ancestors)
  ancestors.pop()
  return bytes
}

/** The number of values that become objects when a call executes. */
export function countValues(value: unknown, ancestors: object[] = []): number {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return 1
  if (ancestors.length === DEPTH_MAX || ancestors.includes(value)) return 1
  // `value[0]` makes V8 deoptimize this function for each new array of integers.
  if (Array.isArray(value) && typeof value.at(0) === 'number' && value.length <= VECTOR_LENGTH_MAX) return 1
  let count = Array.isArray(value) ? ARRAY_WEIGHT : 1
  ancestors.push(value)
  if (Array.isArray(value))
    for (const item of value) count += typeof item === 'object' ? countValues(item, ancestors) : 1
  else
    for (const name in value) {
      const item: unknown = value[name as keyof object]
      count +=
        typeof item === 'object'
          ? countValues(item, ancestors)
          : name === 'filter'
            ? 1 + countFilterValues(item)
            : 1
    }
  ancestors.pop()
  return count
}
