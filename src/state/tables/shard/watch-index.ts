/** Finds the uncommitted rows that a read may depend on, so that a transaction does not compare each call with all its writes. */
import { combineHashes, type Watch } from './watches.ts'

/** The `hashesOfColumn` of a field. Undefined counts as null in every row. */
type FieldHashes = (field: number) => readonly (number | null)[] | undefined

export class WatchIndex<Key> {
  readonly #writes: (readonly [readonly Key[], FieldHashes])[] = []
  /** For each list of fields that was asked for, the rows of the first `writes`. */
  readonly #indexes = new Map<string, { writes: number; readonly keys: Map<number, Set<Key>> }>()

  add(keys: readonly Key[], hashes: FieldHashes): void {
    this.#writes.push([keys, hashes])
  }

  /** Includes the rows of which only an earlier version matches. */
  find(watches: readonly Watch[]): Key[] {
    return watches.flatMap(({ fields, hashes }) => {
      const index = this.#indexOn(fields)
      return [...new Set(hashes)].flatMap((hash) => [...(index.get(hash) ?? [])])
    })
  }

  #indexOn(fields: readonly number[]): ReadonlyMap<number, ReadonlySet<Key>> {
    const index = this.#indexes.get(fields.join()) ?? { writes: 0, keys: new Map<number, Set<Key>>() }
    this.#indexes.set(fields.join(), index)
    for (const [keys, hashesOfField] of this.#writes.slice(index.writes)) {
      const columns = fields.map(hashesOfField)
      for (const [row, key] of keys.entries()) {
        const parts = columns.map((column) => column?.[row] ?? null)
        if (!parts.every((part) => part !== null)) continue
        const hash = parts.reduce(combineHashes, 0)
        index.keys.set(hash, (index.keys.get(hash) ?? new Set<Key>()).add(key))
      }
    }
    index.writes = this.#writes.length
    return index.keys
  }
}
