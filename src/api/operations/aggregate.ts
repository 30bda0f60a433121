/** `aggregate()`: validates its options, and merges and orders the groups of a collection's shards. */
import assert from 'node:assert/strict'
import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import type { Collection } from '../../collections/catalog/collections.ts'
import { timeZoneOf } from '../../collections/request/property-values.ts'
import { withTimeZone } from '../../collections/request/read-plans.ts'
import { DataType, isComparable, type ScalarValue, type Schema } from '../../collections/schema.ts'
import { narrow } from '../../collections/values/exact-json.ts'
import { formatTimestamp } from '../../collections/values/timestamps.ts'
import { type Call, requireVersion } from '../../server/collections/service/call.ts'
import { askAll, choiceOf, requireLoaded } from '../../server/collections/service/read-rows.ts'
import { compareValues, GroupTable } from '../../server/collections/view/aggregate-rows.ts'
import type { AggregateGroup, Measure, Operand, Subtotal } from '../../server/collections/view-messages.ts'
import type { Aggregate, AggregateOptions } from '../aggregate-types.ts'
import { invalidArgument } from '../arguments.ts'
import type { Row } from '../value-types.ts'
import type { Matching } from '../where-types.ts'
import { resolveName } from './lower-where.ts'
import { filterOf } from './read-options.ts'

export type AggregateQuery = AggregateOptions & Matching & { readonly groupBy?: string | readonly string[] }
export type AggregateResult = Aggregate | (Aggregate & { group: Row })[]

type Option = keyof AggregateOptions | 'groupBy'
type Output = {
  readonly option: Option
  readonly name: string
  readonly type: DataType
  readonly operand: Operand
}

export const AGGREGATE_FUNCTIONS = ['sum', 'avg', 'min', 'max'] as const
const NAMES_MAX = 64
const SUMMED_TYPES: readonly DataType[] = [
  DataType.int8,
  DataType.int16,
  DataType.int32,
  DataType.int64,
  DataType.float,
  DataType.double,
  DataType.json,
]

export async function aggregate(
  call: Call,
  collection: Collection,
  options: AggregateQuery,
): Promise<AggregateResult> {
  const { schema, properties } = collection
  const keys = outputsOf(schema, options, 'groupBy')
  const outputs = AGGREGATE_FUNCTIONS.flatMap((option) => outputsOf(schema, options, option))
  requireVersion(call, FEATURE_VERSIONS.rowAggregates, 'aggregate()')
  requireLoaded(collection)
  const zone = timeZoneOf(properties)
  const choice = choiceOf(call, collection, withTimeZone(filterOf(schema, options), zone), [])
  const by = keys.map(({ operand }) => operand)
  const measures = outputs.map(
    ({ option, operand }): Measure => ({
      kind: option === 'min' || option === 'max' ? option : 'sum',
      ...operand,
    }),
  )
  const table = new GroupTable(measures)
  if (by.length === 0) table.groupOf([])
  for (const reply of await askAll(call, collection, { kind: 'aggregate', choice, by, measures }, true)) {
    assert(reply.kind === 'aggregates')
    for (const [values, count, subtotals] of reply.groups) {
      const group = table.groupOf(values)
      group.count += count
      for (const [at, subtotal] of subtotals.entries()) group.totals[at]?.merge(subtotal)
    }
  }
  const entry = ({ name, type }: Output, value: ScalarValue | null): [string, unknown] => [
    name,
    type === DataType.timestamptz && value !== null ? formatTimestamp(BigInt(value), zone) : value,
  ]
  const results = table
    .list()
    .sort(compareGroups)
    .map(([values, count, subtotals]) => {
      const of = (option: Option): Row =>
        Object.fromEntries(
          outputs.flatMap((one, at) =>
            one.option === option ? [entry(one, finalValue(option, subtotals[at] as Subtotal))] : [],
          ),
        )
      const group = Object.fromEntries(keys.map((key, at) => entry(key, values[at] ?? null)))
      return {
        ...(options.groupBy !== undefined && { group }),
        count,
        sum: of('sum'),
        avg: of('avg'),
        min: of('min'),
        max: of('max'),
      }
    })
  return (options.groupBy === undefined ? results[0] : results) as AggregateResult
}

function outputsOf(schema: Schema, options: AggregateQuery, option: Option): Output[] {
  const names: unknown[] = options[option] === undefined ? [] : [options[option]].flat()
  if (names.length > NAMES_MAX || !names.every((name) => typeof name === 'string'))
    throw invalidArgument(`${option} takes a field, or a list of up to ${NAMES_MAX} fields`)
  const isSummed = option === 'sum' || option === 'avg'
  return names.map((name) => {
    const { field, path } = resolveName(schema, name, option)
    const { id, type } = field
    const fits = isSummed ? SUMMED_TYPES.includes(type) : isComparable(type) && type !== DataType.array
    if (!fits || (path.length > 0 && type !== DataType.json))
      throw invalidArgument(
        `${option} cannot use '${name}'; name a ${isSummed ? 'numeric' : 'scalar'} field or a JSON path`,
      )
    return { option, name, type, operand: { field: id, path } }
  })
}

function finalValue(option: Option, [count, integer, float, extreme]: Subtotal): ScalarValue | null {
  const sum = Number(float) === 0 ? narrow(integer) : Number(integer) + Number(float)
  if (option === 'avg') return count === 0 ? null : Number(sum) / count
  return option === 'sum' ? sum : extreme
}

function compareGroups([left]: AggregateGroup, [right]: AggregateGroup): number {
  return left.reduce<number>((order, value, at) => order || compareValues(value, right[at] ?? null), 0)
}
