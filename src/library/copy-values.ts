/** Copies the arguments of a call that is sent later, so that the caller can reuse them. */

import { isDate, isTypedArray } from 'node:util/types'
import { invalidArgument } from '../api/arguments.ts'
import { needsCodec } from '../api/wire/clone-limits.ts'
import { decodeValue, encodeValue } from '../state/tables/values/value-codec.ts'

/** The fast copy gives up after this many objects and arrays, because the value may be circular. */
const CONTAINERS_MAX = 256

export function copyOf(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  try {
    return (
      copyIfPlain(value) ?? (needsCodec(value) ? decodeValue(encodeValue(value)) : structuredClone(value))
    )
  } catch (error) {
    throw invalidArgument(`a commit can contain only plain data: ${(error as Error).message}`)
  }
}

/**
 * Copies a small value of arrays, typed arrays, dates and object literals, much faster than a structured clone. Returns
 * undefined for any other value.
 */
export function copyIfPlain(value: object, budget = { containers: CONTAINERS_MAX }): object | undefined {
  // Buffer overrides slice() with a version that does not copy.
  if (ArrayBuffer.isView(value))
    return isTypedArray(value) ? Uint8Array.prototype.slice.call(value) : undefined
  if (--budget.containers < 0) return undefined
  const prototype: unknown = Object.getPrototypeOf(value)
  if (prototype === Date.prototype && isDate(value)) return new Date(value.getTime())
  if (prototype !== Array.prototype && prototype !== Object.prototype) return undefined
  const copy = (Array.isArray(value) ? value.slice() : { ...value }) as Record<string | number, unknown>
  const names = Array.isArray(value) ? null : Object.keys(copy)
  for (let at = 0, count = (names ?? (value as unknown[])).length; at < count; at++) {
    const name = names === null ? at : (names[at] as string)
    const item = copy[name]
    if (typeof item === 'function' || typeof item === 'symbol') return undefined
    if (typeof item !== 'object' || item === null) continue
    copy[name] = copyIfPlain(item, budget)
    if (copy[name] === undefined) return undefined
  }
  return copy
}
