/** Aggregates the chosen rows of a shard, and merges the results of shards. Its memory is proportional to the groups. */

import { toWideJson } from '../../../base/wide-json.ts'
import { type Column, hasValue } from '../../../collections/column.ts'
import { compilePath } from '../../../collections/filter/compile-operands.ts'
import { isTimeZone } from '../../../collections/filter/time-zone.ts'
import type { Field, ScalarValue } from '../../../collections/schema.ts'
import type { Task } from '../../../collections/task.ts'
import { periodKeys } from '../../../collections/values/date-periods.ts'
import type { Segment } from '../../../collections/view/segment.ts'
import type { ShardRead } from '../../../collections/view/shard-read.ts'
import type { AggregateGroup, Aggregation, Measure, Operand, Subtotal, ViewReply } from '../view-messages.ts'
import { GROUP_BYTES, GROUPS_MAX, VALUE_CHARS_MAX, valuesOf } from './count-groups.ts'

type Value = ScalarValue | null
type Group = { readonly values: readonly Value[]; count: number; readonly totals: readonly Total[] }

const NO_ROWS = new Uint32Array(0)
const WORD = 2 ** 32
/** A double adds a batch of 32-bit words exactly to a sum below this. */
const CARRY_MIN = 2 ** 52
/** The batch size for fixed-width columns. */
const BATCH_ROWS = 8_192
/** Values of different types occur under a JSON path. Null sorts last. */
const TYPE_RANKS: Readonly<Record<string, number>> = {
  boolean: 0,
  number: 1,
  bigint: 1,
  string: 2,
  object: 3,
}

/** One measure of one group. Integers are summed as two 32-bit words, because a bigint addition allocates. */
class Total {
  readonly #kind: Measure['kind']
  #count = 0
  #high = 0
  #low = 0
  #integer = 0n
  #float = 0
  #extreme: Value = null

  constructor({ kind }: Measure) {
    this.#kind = kind
  }

  get subtotal(): Subtotal {
    this.#carry()
    return [this.#count, this.#integer, String(this.#float), this.#extreme]
  }

  /** Sums a numeric column in place, which takes a fraction of the time of decoding it. False for any other column. */
  addRows(column: Column, rows: Uint32Array): boolean {
    const { validity } = column
    let count = 0
    let high = 0
    let low = 0
    if (column.kind === 'longs') {
      const words = wordsOf(column.values)
      for (let at = 0; at < rows.length; at++) {
        const row = rows[at] as number
        if (!hasValue(validity, row)) continue
        count += 1
        high += words[2 * row + 1] as number
        low += (words[2 * row] as number) >>> 0
      }
    } else if (column.kind === 'numbers' && isFloating(column)) {
      for (let at = 0; at < rows.length; at++)
        if (hasValue(validity, rows[at] as number)) this.addFloat(column.values[rows[at] as number] as number)
    } else return false
    this.#addWords(high, low, count)
    return true
  }

  #addWords(high: number, low: number, count = 1): void {
    this.#count += count
    this.#high += high
    this.#low += low
    if (this.#low + Math.abs(this.#high) >= CARRY_MIN) this.#carry()
  }

  addFloat(value: number): void {
    this.#count += 1
    this.#float += value
  }

  /** Skips a value that the measure does not apply to. Returns the change in the number of retained characters. */
  add(value: unknown): number {
    if (typeof value === 'object') return 0
    if (this.#kind !== 'sum') {
      const known = this.#extreme
      const order = compareValues(value as Value, known)
      if (known === null || (this.#kind === 'min' ? order < 0 : order > 0)) this.#extreme = value as Value
      return charsOf(this.#extreme) - charsOf(known)
    }
    if (typeof value === 'bigint') {
      this.#integer += value
      this.#addWords(0, 0)
    } else if (Number.isSafeInteger(value))
      this.#addWords(Math.floor((value as number) / WORD), (value as number) >>> 0)
    else if (typeof value === 'number') this.addFloat(value)
    return 0
  }

  merge([count, integer, float, extreme]: Subtotal): void {
    this.#count += count
    this.#integer += integer
    this.#float += Number(float)
    this.add(extreme)
  }

  #carry(): void {
    this.#integer += (BigInt(this.#high) << 32n) + BigInt(this.#low)
    this.#high = 0
    this.#low = 0
  }
}

export class GroupTable {
  readonly groups: Map<Value, Group> = new Map()
  /** The characters of the strings that the groups retain. */
  chars = 0
  readonly #measures: readonly Measure[]

  constructor(measures: readonly Measure[]) {
    this.#measures = measures
  }

  groupOf(values: readonly Value[]): Group {
    const key = values.length === 1 ? (values[0] as Value) : toWideJson(values)
    let group = this.groups.get(key)
    if (group === undefined) {
      group = { values, count: 0, totals: this.#measures.map((measure) => new Total(measure)) }
      this.groups.set(key, group)
      for (const value of values) this.chars += charsOf(value)
    }
    return group
  }

  /** Counts rows with these columns of keys. Returns the group of each row, or one for all; null if a key is not a scalar. */
  addRows(keys: readonly (readonly unknown[])[], count: number): Group[] | null {
    const only = keys.length === 1 ? keys[0] : undefined
    const [length, share] = keys.length === 0 ? [1, count] : [count, 1]
    const groups: Group[] = []
    for (let row = 0; row < length; row++) {
      let group = only && this.groups.get(only[row] as Value)
      if (group === undefined) {
        const values = keys.map((column) => column[row])
        if (values.some((value) => typeof value === 'object' && value !== null)) return null
        group = this.groupOf(values as Value[])
      }
      group.count += share
      groups.push(group)
    }
    return groups
  }

  /** `groups` come from `addRows`. */
  addValues(
    groups: readonly Group[],
    measure: number,
    values: readonly unknown[],
    isFloatSum: boolean,
  ): void {
    for (let row = 0; row < values.length; row++) {
      const total = (groups[groups.length === 1 ? 0 : row] as Group).totals[measure] as Total
      if (isFloatSum && values[row] !== null) total.addFloat(values[row] as number)
      else this.chars += total.add(values[row])
    }
  }

  list(): AggregateGroup[] {
    return Array.from(this.groups.values(), ({ values, count, totals }) => [
      values,
      count,
      totals.map(({ subtotal }) => subtotal),
    ])
  }
}

/** A Timestamptz is returned as microseconds, or as the key of its period. */
export function* aggregateRows(read: ShardRead, { by, measures }: Aggregation): Task<ViewReply> {
  const fields = new Map(read.schema.fields.map((field) => [field.id, field]))
  const ids = [...by, ...measures].map(({ field }) => field)
  if (!ids.every((id) => fields.has(id)))
    return refusal('names a field that was just added or dropped; retry')
  if (by.some(({ period }) => period !== undefined && !isTimeZone(period.zone)))
    return refusal('names a time zone that a node does not know; update Node.js on all nodes')
  const toKeys = by.map(({ period }) => period && periodKeys(period))
  const table = new GroupTable(measures)
  const lookup = yield* read.selectiveLookup()
  for (const [number, { segment, count }] of read.snapshots.entries()) {
    const chosen =
      lookup === null ? slicesOf(yield* read.scan(number), count) : [yield* read.listRows(lookup, number)]
    const inPlace = (id: number): Column => fixedColumnOf(segment, fields.get(id) as Field)
    const isBounded = lookup === null && ids.every((id) => inPlace(id).kind !== 'texts')
    for (const batch of isBounded ? chosen : batchesOf(segment, ids, chosen)) {
      const decode = ({ field: id, path }: Operand): unknown[] => {
        const [field, column] = [fields.get(id) as Field, inPlace(id)]
        return column.kind === 'longs'
          ? integersOf(column, batch)
          : valuesOf(field, compilePath(path), segment.gather(field, batch))
      }
      const keys = by.map((key, at) => withKeys(decode(key), toKeys[at]))
      const groups = table.addRows(keys, batch.length)
      if (groups === null) return refusal('cannot group by a JSON object or list; name one of its keys')
      for (const [at, measure] of measures.entries()) {
        const [column, isSum] = [inPlace(measure.field), measure.kind === 'sum']
        if (!(isSum && groups.length === 1 && groups[0]?.totals[at]?.addRows(column, batch)))
          table.addValues(groups, at, decode(measure), isSum && isFloating(column))
      }
      if (table.groups.size > GROUPS_MAX || table.chars > VALUE_CHARS_MAX)
        return refusal(
          `is limited to ${GROUPS_MAX} groups with ${VALUE_CHARS_MAX} characters in total; aggregate one range of values at a time`,
        )
      // The size is unknown until the end, so ask for more than the groups take by now.
      const bytes = table.chars + table.groups.size * (ids.length + 1) * GROUP_BYTES
      if (bytes > (read.choice.resultBytesMax ?? bytes)) return { kind: 'needsMemory', bytes: 2 * bytes }
      yield
    }
  }
  return { kind: 'aggregates', groups: table.list() }
}

/** Replaces the dates in `values` with the keys of their periods. */
function withKeys(values: unknown[], toKey: ReturnType<typeof periodKeys> | undefined): unknown[] {
  if (toKey !== undefined)
    for (let row = 0; row < values.length; row++)
      if (values[row] !== null) values[row] = toKey(values[row] as number | bigint)
  return values
}

/** In the unit of `decodedBytes`. */
export function aggregateBytes(groups: readonly AggregateGroup[]): number {
  let bytes = groups.length * GROUP_BYTES
  for (const [values, , subtotals] of groups)
    for (const value of [...values, ...subtotals.map(([, , , extreme]) => extreme)])
      bytes += GROUP_BYTES + charsOf(value)
  return bytes
}

/** A fixed-width column without a copy, valid until the next yield. A text column is returned empty. */
function fixedColumnOf(segment: Segment, field: Field): Column {
  // Gathering also builds the column of a new field.
  const empty = segment.gather(field, NO_ROWS)
  return empty.kind === 'texts' ? empty : segment.columnOf(field.id)
}

/** Lists the chosen rows in one reused buffer: a list of a million rows would trigger a garbage collection at every third read. */
function* slicesOf(bits: Uint8Array | null, count: number): Generator<Uint32Array> {
  const buffer = new Uint32Array(Math.min(count, BATCH_ROWS))
  for (let from = 0; from < count; from += BATCH_ROWS)
    yield listInto(buffer, bits, from, Math.min(count, from + BATCH_ROWS))
}

function* batchesOf(
  segment: Segment,
  fields: readonly number[],
  lists: Iterable<Uint32Array>,
): Generator<Uint32Array> {
  for (const rows of lists) yield* segment.batchesOf(fields, rows)
}

function listInto(buffer: Uint32Array, bits: Uint8Array | null, from: number, to: number): Uint32Array {
  let length = 0
  for (let row = from; row < to; row++) if (hasValue(bits, row)) buffer[length++] = row
  return buffer.subarray(0, length)
}

/** Allocates a bigint only beyond 2^53. */
function integersOf({ values, validity }: Column & { readonly kind: 'longs' }, rows: Uint32Array): unknown[] {
  const [words, integers] = [wordsOf(values), [] as unknown[]]
  for (let at = 0; at < rows.length; at++) {
    const row = rows[at] as number
    const value = (words[2 * row + 1] as number) * WORD + ((words[2 * row] as number) >>> 0)
    if (!hasValue(validity, row)) integers.push(null)
    else integers.push(Math.abs(value) <= Number.MAX_SAFE_INTEGER ? value : values[row])
  }
  return integers
}

function wordsOf({ buffer, byteOffset, length }: BigInt64Array): Int32Array {
  return new Int32Array(buffer, byteOffset, 2 * length)
}

function isFloating(column: Column): boolean {
  return (
    column.kind === 'numbers' &&
    (column.values instanceof Float64Array || column.values instanceof Float32Array)
  )
}

/** Strings are ordered by code point, as in `orderBy`. */
export function compareValues(left: Value, right: Value): number {
  if (left === right) return 0
  if (typeof left === 'number' && typeof right === 'number') return left - right
  if (typeof left === 'string' && typeof right === 'string') {
    let at = 0
    while (left.charCodeAt(at) === right.charCodeAt(at)) at++
    return (left.codePointAt(at) ?? -1) - (right.codePointAt(at) ?? -1)
  }
  const byType = (TYPE_RANKS[typeof left] as number) - (TYPE_RANKS[typeof right] as number)
  return byType || ((left as number) < (right as number) ? -1 : 1)
}

function charsOf(value: Value): number {
  return typeof value === 'string' ? value.length : 0
}

function refusal(reason: string): ViewReply {
  return { kind: 'refused', message: `aggregate() ${reason}` }
}
