/** Collects what a draft has read of its shard, as the guards and the claim that replicas check. */
import type { Rows } from '../../../collections/column.ts'
import type { Condition } from '../../../collections/filter/plan.ts'
import { toPredicate } from '../../../collections/filter/to-predicate.ts'
import { DataType, type Schema } from '../../../collections/schema.ts'
import type { Predicate, Reads } from '../../../collections/shard/predicates.ts'
import { hashesOf, type Watch, type Watches } from '../../../collections/shard/watches.ts'
import { listedKeys } from '../../../collections/view/access-paths.ts'

/** A draft that has read more values than this conflicts with every write to the shard. */
const WATCHED_HASHES_MAX = 65_536
const CLAIMED_HASHES_MAX = 2_048
/** Bounds the CPU time that replicas spend on each written row. Further filters have only their watches. */
const PREDICATE_BYTES_MAX = 8 * 1024

/** By the list of field IDs. */
type Hashes = Map<string, Set<number>>

export class ReadSet {
  /** Some rows that were read are not listed, so any write may have changed one. */
  isIncomplete = false
  readonly #exact: Hashes = new Map()
  /** The watches of the filters that `#predicates` describe more precisely. */
  readonly #coarse: Hashes = new Map()
  /** Those of the two that stand for every row. */
  readonly #unbounded = new Set<Hashes>()
  readonly #predicates: Predicate[] = []
  #predicateBytes = 0

  /** Whether further reads cannot change the guards. */
  get isAll(): boolean {
    return this.isIncomplete || this.#unbounded.has(this.#exact)
  }

  get watches(): Watches {
    return this.isAll || this.#unbounded.size > 0 ? 'all' : [...listOf(this.#exact), ...listOf(this.#coarse)]
  }

  /** Null if it would be no more precise than `watches`. */
  get narrowed(): Reads | null {
    return this.isAll || this.#predicates.length === 0
      ? null
      : { watches: listOf(this.#exact), predicates: this.#predicates }
  }

  /** A claim need not be complete, so it omits the keys of a large result and keeps the filters that found them. */
  claimed(keyField: number): Reads {
    const all = listOf(this.#exact)
    const watches = all.filter(({ hashes }) => hashes.length <= CLAIMED_HASHES_MAX)
    const hasFilter =
      this.#predicates.length > 0 || watches.some(({ fields }) => fields.join() !== String(keyField))
    if (this.#unbounded.has(this.#exact) || (watches.length < all.length && !hasFilter)) return 'all'
    return { watches, predicates: this.#predicates }
  }

  add({ fields, hashes }: Watch, target: Hashes = this.#exact): void {
    const known = target.get(fields.join()) ?? new Set()
    target.set(fields.join(), known)
    for (const hash of hashes) if (known.size <= WATCHED_HASHES_MAX) known.add(hash)
    this.isIncomplete ||= known.size > WATCHED_HASHES_MAX
  }

  /** `required` are the `requiredValues` of the condition, which is null for a list of primary keys. */
  addFilter(required: readonly Rows[] | null, condition: Condition | null, schema: Schema): void {
    const target = condition !== null && this.#addPredicate(condition, schema) ? this.#coarse : this.#exact
    if (required === null) this.#unbounded.add(target)
    for (const rows of required ?? []) {
      const fields = [...rows.columns.keys()]
      this.add({ fields, hashes: hashesOf(rows, fields) }, target)
    }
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
  return [...all].map(([fields, hashes]) => ({ fields: fields.split(',').map(Number), hashes: [...hashes] }))
}

function hasOnlyEqualities(condition: Condition, schema: Schema): boolean {
  if ('operands' in condition)
    return condition.operands.every((operand) => hasOnlyEqualities(operand, schema))
  return requiredValues(condition, schema) !== null
}

/** Every match of the condition equals one of these rows in the columns that it has. Null if no equality limits the matches. */
export function requiredValues(condition: Condition, schema: Schema): readonly Rows[] | null {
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
  // A batch that omits a column has its default value, which replicas do not know.
  if (field?.defaultValue !== null || field.backfill !== undefined) return null
  if (field.type !== DataType.int64 && field.type !== DataType.varChar) return null
  const values = listedKeys(condition)
  return values && [{ count: values.length, columns: new Map([[field.id, values]]) }]
}
