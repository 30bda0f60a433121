/**
 * Decodes the filter expression and template values of a Delete, Query or Search request.
 *
 * Failure model: a value of a type that filters cannot compare is a `MilvusError` that names it.
 */
import { Buffer } from 'node:buffer'
import { TIME_ZONE_TEMPLATE } from '../vector/filter/parse-syntax.ts'
import { UTC } from '../vector/filter/time-zone.ts'
import type { ScalarValue } from '../vector/schema.ts'
import type { TemplateArrayMessage, TemplateValueMessage } from './messages.ts'
import { unpackBooleans, unpackDoubles, unpackLongs } from './packed.ts'
import { MilvusError } from './status.ts'

export type FilterValue =
  | ScalarValue
  | null
  | readonly FilterValue[]
  | { readonly [key: string]: FilterValue }

export type Filter = {
  /** An empty expression matches all rows. */
  readonly expression: string
  readonly values: ReadonlyMap<string, FilterValue>
}

export function decodeFilter(
  expression: string,
  values: Readonly<Record<string, TemplateValueMessage>>,
): Filter {
  const reserved = Object.keys(values).find((name) => name.startsWith('$'))
  if (reserved !== undefined)
    throw new MilvusError(
      'parameterInvalid',
      `the name of the filter's value '${reserved}' cannot start with $`,
    )
  const decoded = Object.entries(values).map(([name, value]) => [name, decodeValue(name, value)] as const)
  return { expression: expression.trim(), values: new Map(decoded) }
}

/** Makes the filter interpret timestamps that have no offset in `timeZone`. */
export function withTimeZone(filter: Filter, timeZone: string): Filter {
  if (timeZone === UTC || !/\biso\s*["']/i.test(filter.expression)) return filter
  return { ...filter, values: new Map([...filter.values, [TIME_ZONE_TEMPLATE, timeZone]]) }
}

/** `message` is null if the map entry has no value. */
function decodeValue(name: string, message: TemplateValueMessage | null): FilterValue {
  if (message?.int64_val !== undefined) return plainInteger(BigInt(message.int64_val))
  if (message?.array_val !== undefined) return decodeArray(name, message.array_val)
  const value = message?.bool_val ?? message?.float_val ?? message?.string_val
  if (value !== undefined) return value
  throw new MilvusError(
    'parameterInvalid',
    `the filter's value '${name}' must be a boolean, a number, a string or an array of these`,
  )
}

function decodeArray(name: string, message: TemplateArrayMessage): FilterValue {
  if (message.bool_data !== undefined)
    return Array.from(unpackBooleans(message.bool_data.data), (value) => value === 1)
  if (message.long_data !== undefined) return Array.from(unpackLongs(message.long_data.data), plainInteger)
  if (message.double_data !== undefined) return [...unpackDoubles(message.double_data.data)]
  if (message.string_data !== undefined) return message.string_data.data.map(textOf)
  if (message.array_data !== undefined) return message.array_data.data.map((item) => decodeArray(name, item))
  return (message.json_data?.data ?? []).map((bytes) => parseJson(name, textOf(bytes)))
}

function parseJson(name: string, text: string): FilterValue {
  try {
    return JSON.parse(text) as FilterValue
  } catch {
    throw new MilvusError('parameterInvalid', `the filter's value '${name}' has an item that is not JSON`)
  }
}

function plainInteger(value: bigint): number | bigint {
  const plain = Number(value)
  return Number.isSafeInteger(plain) ? plain : value
}

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString()
}
