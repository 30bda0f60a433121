/** Serializes an application's value as JSON, and rejects values that JSON cannot represent. */
import { isTypedArray } from 'node:util/types'
import { stringifyJson } from '../state/tables/values/deep-json.ts'
import { toExactItem } from '../state/tables/values/exact-json.ts'
import { invalidArgument, isPlainObject } from './arguments.ts'

/** `what` names the value in the error. */
export function toJsonText(value: unknown, what: string): string {
  try {
    if (value === undefined) throw new TypeError('found undefined')
    return stringifyJson(value, replace)
  } catch (error) {
    throw invalidArgument(`${what} must be representable as JSON: ${(error as Error).message}`)
  }
}

function replace(_key: string, item: unknown): unknown {
  if (typeof item === 'function' || typeof item === 'symbol') throw new TypeError(`found a ${typeof item}`)
  const isObject = typeof item === 'object' && item !== null
  if (isObject && !Array.isArray(item) && !isPlainObject(item) && !isTypedArray(item))
    throw new TypeError(`found a ${item.constructor.name}`)
  return toExactItem(item)
}
