/** Converts `exprParams`, the values for the `{name}` placeholders of a filter, to Milvus' template values. */
import { Buffer } from 'node:buffer'
import { stringifyExactJson } from '../../state/tables/values/exact-json.ts'
import type { TemplateArrayMessage, TemplateValueMessage } from '../messages.ts'
import { packLongs } from '../packed.ts'
import { invalid } from './rest-error.ts'

export function templateValues(
  values: Readonly<Record<string, unknown>>,
): Record<string, TemplateValueMessage> {
  return Object.fromEntries(Object.entries(values).map(([name, value]) => [name, templateValue(name, value)]))
}

function templateValue(name: string, value: unknown): TemplateValueMessage {
  if (typeof value === 'boolean') return { bool_val: value }
  if (typeof value === 'string') return { string_val: value }
  if (isInteger(value)) return { int64_val: String(toInt64(name, value)) }
  if (typeof value === 'number' && Number.isFinite(value)) return { float_val: value }
  if (Array.isArray(value)) return { array_val: templateArray(name, value) }
  throw invalid(`exprParams.${name} must be a boolean, a finite number, a string or an array of these`)
}

function templateArray(name: string, items: readonly unknown[]): TemplateArrayMessage {
  if (items.every(isInteger))
    return { long_data: { data: packLongs(BigInt64Array.from(items, (item) => toInt64(name, item))) } }
  if (items.every((item) => typeof item === 'string'))
    return { string_data: { data: items.map((item) => Buffer.from(item)) } }
  if (items.every(Array.isArray))
    return { array_data: { data: items.map((item) => templateArray(name, item)) } }
  // The server reads the items of a mixed array as doubles.
  if (items.some(exceedsDouble))
    throw invalid(`exprParams.${name} has a number beyond 2^53 that would be rounded`)
  return { json_data: { data: items.map((item) => Buffer.from(stringifyExactJson(item))) } }
}

function isInteger(value: unknown): value is number | bigint {
  return typeof value === 'bigint' || Number.isSafeInteger(value)
}

function exceedsDouble(value: unknown): boolean {
  return typeof value === 'object' && value !== null
    ? Object.values(value).some(exceedsDouble)
    : typeof value === 'bigint' || (typeof value === 'number' && !Number.isFinite(value))
}

function toInt64(name: string, value: number | bigint): bigint {
  const integer = BigInt(value)
  if (BigInt.asIntN(64, integer) !== integer) throw invalid(`exprParams.${name} is out of range for Int64`)
  return integer
}
