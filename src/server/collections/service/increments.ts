/** Adds amounts to numeric columns and to keys of the dynamic field. A null or missing value counts as 0. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { type Column, makeNumbers } from '../../../collections/column.ts'
import { joinObject, splitObject } from '../../../collections/json-object.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import {
  DataType,
  dynamicFieldOf,
  type Field,
  fieldNamed,
  namesOf,
  type Schema,
} from '../../../collections/schema.ts'
import { isKeyField } from '../../../collections/sharding.ts'
import { joinBytes, splitBytes } from '../../../collections/values/joined-bytes.ts'
import { parseStoredJson } from '../../../collections/values/stored-values.ts'
import { Rejection } from './mutation.ts'
import { scalarsOf } from './staged-rows.ts'

export type Amount = number | bigint
/** `amounts` replaces `by` with one amount for each row. */
export type FieldIncrement = {
  readonly field: Field
  readonly name: string
  readonly by: Amount
  readonly amounts?: readonly Amount[]
}

const INTEGER_BITS: ReadonlyMap<DataType, number> = new Map([
  [DataType.int8, 8],
  [DataType.int16, 16],
  [DataType.int32, 32],
  [DataType.int64, 64],
])

export function resolveIncrement(schema: Schema, name: string, by: Amount): FieldIncrement {
  const refuse = (reason: string): never => {
    throw new RequestError('parameterInvalid', `cannot increment '${name}': ${reason}`)
  }
  const field =
    fieldNamed(schema, name) ?? dynamicFieldOf(schema) ?? refuse('the collection has no such field')
  if (isKeyField(field)) refuse(`it is the ${field.isShardKey ? 'shard' : 'primary'} key`)
  if (typeof by !== 'bigint' && !Number.isFinite(by)) refuse('the amount must be a finite number')
  if (INTEGER_BITS.has(field.type)) {
    if (!isInteger(by)) refuse('the amount must be a safe integer or a bigint')
  } else if (namesOf(field).includes(name) && field.type !== DataType.float && field.type !== DataType.double)
    refuse('it is not a numeric field')
  return { field, name, by }
}

export function incremented(column: Column, { field, name, by: common, amounts }: FieldIncrement): Column {
  const add = (stored: unknown, row: number): Amount => {
    const [value, by] = [stored ?? 0, amounts?.[row] ?? common]
    if (typeof value !== 'number' && typeof value !== 'bigint')
      throw new Rejection(
        'parameterInvalid',
        `cannot increment '${name}': a row has a value that is not a number`,
      )
    const sum = sumOf(field, value, by)
    if (sum === null)
      throw new Rejection('parameterInvalid', `cannot increment '${name}': ${value} + ${by} is out of range`)
    return sum
  }
  const { length } = column
  if (column.kind === 'longs')
    return {
      kind: 'longs',
      length,
      validity: null,
      values: new BigInt64Array(scalarsOf(column).map(add).map(BigInt)),
    }
  if (column.kind === 'numbers') {
    const values = makeNumbers(field.type, column.length)
    values.set(scalarsOf(column).map(add).map(Number))
    return { kind: 'numbers', length, validity: null, values }
  }
  assert(column.kind === 'texts')
  const objects = splitBytes(column).map((object, row) => {
    const members = new Map(splitObject(object))
    const sum = add(parseStoredJson(Buffer.from(members.get(name) ?? []).toString()), row)
    return joinObject(members.set(name, Buffer.from(String(sum))))
  })
  return { kind: 'texts', length, validity: null, ...joinBytes(objects) }
}

/** Null on overflow. A number does not take a safe integer out of that range, because an 'integer' field could not read it. */
function sumOf({ type, isDynamic }: Field, value: Amount, by: Amount): Amount | null {
  const bits = isDynamic && isInteger(value) && isInteger(by) ? 64 : INTEGER_BITS.get(type)
  if (bits === undefined) {
    const sum = Number(value) + Number(by)
    return Number.isFinite(type === DataType.float ? Math.fround(sum) : sum) ? sum : null
  }
  const sum = BigInt(value) + BigInt(by)
  const losesSafety = typeof by === 'number' && isInteger(Number(value)) && !isInteger(Number(sum))
  return BigInt.asIntN(bits, sum) === sum && !losesSafety ? sum : null
}

function isInteger(value: Amount): boolean {
  return typeof value === 'bigint' || Number.isSafeInteger(value)
}
