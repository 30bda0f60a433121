/** Aggregates the chosen rows of a shard, and merges the results of shards. Its memory is proportional to the groups. */
import { toWideJson } from '../../../base/wide-json.ts'
import { type Column, hasValue } from '../../../collections/column.ts'
import { compilePath } from '../../../collections/filter/compile-operands.ts'
import type { Field, ScalarValue } from '../../../collections/schema.ts'
import type { Task } from '../../../collections/task.ts'
import type { ShardRead } from '../../../collections/view/shard-read.ts'
import type { AggregateGroup, Aggregation, Measure, Operand, Subtotal, ViewReply } from '../view-messages.ts'
import { GROUP_BYTES, GROUPS_MAX, rowsIn, VALUE_CHARS_MAX, valuesOf } from './count-groups.ts'

type Value = ScalarValue | null
type Group = { readonly values: readonly Value[]; count: number; readonly totals: readonly Total[] }

const WORD = 2 ** 32
/** A double holds the exact sum of this many 32-bit words. */
const CARRY_ROWS = 2 ** 20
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

  addWords(high: number, low: number): void {
    this.#high += high
    this.#low += low
    if (++this.#count % CARRY_ROWS === 0) this.#carry()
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
      this.addWords(0, 0)
    } else if (Number.isSafeInteger(value))
      this.addWords(Math.floor((value as number) / WORD), (value as number) >>> 0)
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

  list(): AggregateGroup[] {
    return Array.from(this.groups.values(), ({ values, count, totals }) => [
      values,
      count,
      totals.map(({ subtotal }) => subtotal),
    ])
  }
}

/** A Timestamptz is returned as microseconds. */
export function* aggregateRows(read: ShardRead, { by, measures }: Aggregation): Task<ViewReply> {
  const fields = new Map(read.schema.fields.map((field) => [field.id, field]))
  const ids = [...by, ...measures].map(({ field }) => field)
  if (!ids.every((id) => fields.has(id)))
    return refusal('names a field that was just added or dropped; retry')
  const table = new GroupTable(measures)
  const decode = ({ field, path }: Operand, column: Column): unknown[] =>
    valuesOf(fields.get(field) as Field, compilePath(path), column)
  const lookup = yield* read.selectiveLookup()
  for (const [number, { segment, count }] of read.snapshots.entries()) {
    const rows =
      lookup === null ? rowsIn(yield* read.scan(number), count) : yield* read.listRows(lookup, number)
    for (const batch of segment.batchesOf(ids, rows)) {
      const gather = ({ field }: Operand): Column => segment.gather(fields.get(field) as Field, batch)
      const keys = by.map((operand) => decode(operand, gather(operand)))
      if (keys.some((values) => values.some((value) => typeof value === 'object' && value !== null)))
        return refusal('cannot group by a JSON object or list; name one of its keys')
      const groups = keys[0]?.map((_, row) => table.groupOf(keys.map((values) => values[row] as Value))) ?? [
        table.groupOf([]),
      ]
      for (const group of groups) group.count += batch.length / groups.length
      for (const [at, measure] of measures.entries()) {
        const [column, totals] = [gather(measure), groups.map((group) => group.totals[at] as Total)]
        if (measure.kind === 'sum' && addNumbers(column, totals)) continue
        for (const [row, value] of decode(measure, column).entries())
          table.chars += totalAt(totals, row).add(value)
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

/** In the unit of `decodedBytes`. */
export function aggregateBytes(groups: readonly AggregateGroup[]): number {
  let bytes = groups.length * GROUP_BYTES
  for (const [values, , subtotals] of groups)
    for (const value of [...values, ...subtotals.map((subtotal) => subtotal[3])])
      bytes += GROUP_BYTES + charsOf(value)
  return bytes
}

/** Sums a column of 64-bit numbers without decoding it. False for any other column. */
function addNumbers(column: Column, totals: readonly Total[]): boolean {
  const { length, validity } = column
  if (column.kind === 'longs') {
    const words = new Int32Array(column.values.buffer, column.values.byteOffset, 2 * length)
    for (let row = 0; row < length; row++)
      if (hasValue(validity, row))
        totalAt(totals, row).addWords(words[2 * row + 1] as number, (words[2 * row] as number) >>> 0)
    return true
  }
  if (column.kind !== 'numbers' || !(column.values instanceof Float64Array)) return false
  for (let row = 0; row < length; row++)
    if (hasValue(validity, row)) totalAt(totals, row).addFloat(column.values[row] as number)
  return true
}

/** `totals` has one entry for each row, or one for all. */
function totalAt(totals: readonly Total[], row: number): Total {
  return totals[totals.length === 1 ? 0 : row] as Total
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
