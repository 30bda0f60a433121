/** Finds the uncommitted rows that a read may depend on, so that a transaction does not compare each call with all its writes. */
import { combineHashes, type Watch } from './watches.ts'

/** The `hashesOfColumn` of a field. Undefined counts as null in every row. */
type FieldHashes = (field: number) => readonly (number | null)[] | undefined

/** Maps a hash to its rows. Most hashes have one row, which then needs no set. */
type Rows<Key> = Map<number, Key | Set<Key>>

export class WatchIndex<Key extends string | number | bigint> {
  readonly #writes: (readonly [readonly Key[], FieldHashes])[] = []
  /** For each list of fields that was asked for, the rows of the first `writes`. */
  readonly #indexes = new Map<string, { writes: number; readonly rows: Rows<Key> }>()

  add(keys: readonly Key[], hashes: FieldHashes): void {
    this.#writes.push([keys, hashes])
  }

  /** Includes the rows of which only an earlier version matches. */
  find(watches: readonly Watch[]): Set<Key> {
    const found = new Set<Key>()
    for (const { fields, hashes } of watches) {
      const rows = this.#indexOn(fields)
      for (const hash of hashes.length === 1 ? hashes : new Set(hashes)) {
        const keys = rows.get(hash)
        if (typeof keys === 'object') for (const key of keys) found.add(key)
        else if (keys !== undefined) found.add(keys)
      }
    }
    return found
  }

  #indexOn(fields: readonly number[]): Rows<Key> {
    const name = fields.join()
    let index = this.#indexes.get(name)
    if (index === undefined) this.#indexes.set(name, (index = { writes: 0, rows: new Map() }))
    for (const { rows } = index; index.writes < this.#writes.length; index.writes++) {
      const { 0: keys, 1: hashesOfField } = this.#writes[index.writes] as [Key[], FieldHashes]
      const columns = fields.map(hashesOfField)
      for (let row = 0; row < keys.length; row++) addRow(rows, hashAt(columns, row), keys[row] as Key)
    }
    return index.rows
  }
}

/** Null if the row has a null in one of the columns. */
function hashAt(columns: readonly ReturnType<FieldHashes>[], row: number): number | null {
  let hash = 0
  for (let at = 0; at < columns.length; at++) {
    const part = columns[at]?.[row] ?? null
    if (part === null) return null
    hash = combineHashes(hash, part)
  }
  return hash
}

function addRow<Key extends string | number | bigint>(rows: Rows<Key>, hash: number | null, key: Key): void {
  if (hash === null) return
  const keys = rows.get(hash)
  if (typeof keys === 'object') keys.add(key)
  else if (keys !== key) rows.set(hash, keys === undefined ? key : new Set<Key>().add(keys).add(key))
}
