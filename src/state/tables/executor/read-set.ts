/**
 * Describes what a program has read, in forms that can be tested against a written row without running the reads again. A
 * client uses the description to choose the earlier writes that a preview needs. A commit queue uses it to defer the writes
 * that would make a starving transaction stale again.
 *
 * A watch lists hashes of field values, such as the keys that were read. A predicate describes a filter that hashes
 * cannot, such as a range. Either may match too many rows, but never too few.
 */

import type { Rows } from '../columns/column.ts'
import { DataType, type Schema } from '../columns/schema.ts'
import type { Equality } from '../filter/bound-filter.ts'
import { listedKeys } from '../filter/listed-keys.ts'
import type { Condition } from '../filter/plan.ts'
import { toPredicate } from '../filter/to-predicate.ts'
import type { Predicate, Reads } from '../shard/predicates.ts'
import { combineHashes, hashesOf, type Watch, type Watches } from '../shard/watches.ts'
import { hashOfCell } from '../values/cells.ts'

/** A draft that has read more values than this watches every write to the shard. */
export const WATCHED_HASHES_MAX = 65_536
const HELD_HASHES_MAX = 2_048
/** Bounds the CPU time that a hold costs for each written row. Further filters have only their watches. */
const PREDICATE_BYTES_MAX = 8 * 1024

/** The watched hashes of each list of fields, keyed by the field IDs. */
type Hashes = Map<string | number, Omit<Watch, 'hashes'> & { readonly hashes: Set<number> }>

export class ReadSet {
  /** Some rows that were read are not listed, so any write may have changed one. */
  isIncomplete = false
  readonly #exact: Hashes = new Map()
  /** The watches of the filters that `#predicates` describe more precisely. */
  readonly #coarse: Hashes = new Map()
  /** Contains `#exact` or `#coarse` once it must match every row, because no equality limits one of its filters. */
  readonly #unbounded = new Set<Hashes>()
  readonly #predicates: Predicate[] = []
  #predicateBytes = 0

  /** Whether the reads already cover every write to the shard, so that recording more changes nothing. */
  get isAll(): boolean {
    return this.isIncomplete || this.#unbounded.has(this.#exact)
  }

  get watches(): Watches {
    return this.isAll || this.#unbounded.size > 0 ? 'all' : [...listOf(this.#exact), ...listOf(this.#coarse)]
  }

  /**
   * The reads that a stale transaction holds for its next attempt. A hold need not be complete, so it omits the keys of a
   * large result and keeps the filters that found them.
   */
  held(keyField: number): Reads {
    const all = listOf(this.#exact)
    const watches = all.filter(({ hashes }) => hashes.length <= HELD_HASHES_MAX)
    const hasFilter =
      this.#predicates.length > 0 || watches.some(({ fields }) => fields.join() !== String(keyField))
    if (this.#unbounded.has(this.#exact) || (watches.length < all.length && !hasFilter)) return 'all'
    return { watches, predicates: this.#predicates }
  }

  add({ fields, hashes }: Watch, target: Hashes = this.#exact): void {
    if (hashes.length === 0) return
    const name = fields.length === 1 ? (fields[0] as number) : fields.join()
    const known = target.get(name)?.hashes ?? new Set()
    target.set(name, { fields, hashes: known })
    for (const hash of hashes) if (known.size <= WATCHED_HASHES_MAX) known.add(hash)
    this.isIncomplete ||= known.size > WATCHED_HASHES_MAX
  }

  addFilter(condition: Condition, schema: Schema): void {
    const required = requiredWatches(condition, schema)
    const target = this.#addPredicate(condition, schema) ? this.#coarse : this.#exact
    if (required === null) this.#unbounded.add(target)
    for (const watch of required ?? []) this.add(watch, target)
  }

  #addPredicate(condition: Condition, schema: Schema): boolean {
    if (this.#predicateBytes > PREDICATE_BYTES_MAX || hasOnlyEqualities(condition, schema)) return false
    const predicate = toPredicate(condition, schema)
    this.#predicateBytes += JSON.stringify(predicate).length
    if (predicate === null || this.#predicateBytes > PREDICATE_BYTES_MAX) return false
    this.#predicates.push(predicate)
    return true
  }
}

function listOf(all: Hashes): Watch[] {
  return [...all.values()].map((watch) => ({ ...watch, hashes: [...watch.hashes] }))
}

function hasOnlyEqualities(condition: Condition, schema: Schema): boolean {
  if ('operands' in condition)
    return condition.operands.every((operand) => hasOnlyEqualities(operand, schema))
  return requiredValues(condition, schema) !== null
}

/** Every match of the condition matches one of these watches. Null if no equality limits the matches. */
export function requiredWatches(condition: Condition, schema: Schema): Watch[] | null {
  return (
    requiredValues(condition, schema)?.map((rows) => {
      const fields = [...rows.columns.keys()]
      return { fields, hashes: hashesOf(rows, fields) }
    }) ?? null
  )
}

/** As `requiredWatches`, without a compiled filter. It combines the fields that have one value, or else takes the first list. */
export function watchOfEqualities(equalities: readonly Equality[]): Watch {
  const singles = equalities.filter(({ keys }) => keys.length === 1)
  const watched = singles.length > 0 ? singles : equalities.slice(0, 1)
  let hashes = [0]
  for (const { field, keys } of watched)
    hashes = keys.map((key) => combineHashes(hashes[0] as number, hashOfCell(field, key)))
  return { fields: watched.map(({ field }) => field.id), hashes }
}

/** Every match of the condition equals one of these rows in the columns that it has. Null if no equality limits the matches. */
function requiredValues(condition: Condition, schema: Schema): readonly Rows[] | null {
  if (condition.kind === 'always') return condition.isTrue ? null : []
  if (condition.kind === 'or' || condition.kind === 'and') {
    const parts = condition.operands.map((operand) => requiredValues(operand, schema))
    const limited = parts.filter((part) => part !== null)
    if (condition.kind === 'or') return limited.length === parts.length ? limited.flat() : null
    const single = limited.flatMap(([rows, ...others]) =>
      rows?.count === 1 && others.length === 0 ? [...rows.columns] : [],
    )
    return single.length > 0 ? [{ count: 1, columns: new Map(single) }] : (limited[0] ?? null)
  }
  const source = 'source' in condition ? condition.source : null
  if (source?.kind !== 'column' || ('isInside' in condition && !condition.isInside)) return null
  const field = schema.fields.find(({ id }) => id === source.field)
  // A field with a default cannot be watched. A batch may omit its column, and the test of a watch does not know the value to hash.
  if (field?.defaultValue !== null || field.backfill !== undefined) return null
  if (field.type !== DataType.int64 && field.type !== DataType.varChar) return null
  const values = listedKeys(condition)
  return values && [{ count: values.length, columns: new Map([[field.id, values]]) }]
}
