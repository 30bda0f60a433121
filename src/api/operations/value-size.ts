/** Estimates the bytes of plain data, for backpressure and for the size of a page. */

/** The estimated overhead of each value, in bytes. */
const VALUE_BYTES = 8
/** Deeper values are not counted. */
const DEPTH_MAX = 32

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
