/**
 * The rows that a program has written to one shard, and has not proposed yet. Later statements look them up by key or
 * by value, and a statement that fails in another shard must be rolled back. They are therefore kept as a list of versions
 * that can be truncated, with indexes that are built on demand.
 */

import assert from 'node:assert/strict'
import { WatchIndex } from '../shard/watch-index.ts'
import type { Watch } from '../shard/watches.ts'
import type { Key } from '../values/cells.ts'
import { type RowVersion, TOMBSTONE } from './row-version.ts'
import type { TableLayout } from './table.ts'

/** Up to this many rows, testing each costs less than indexing them. */
const UNINDEXED_ROWS_MAX = 8

const NO_ROWS: ReadonlyMap<Key, RowVersion> = new Map()

export class OwnRows {
  /** Every version and tombstone, oldest first. */
  readonly versions: RowVersion[] = []
  readonly #table: TableLayout
  /**
   * Maps each key to its last version. It covers the first `#replaced.length` versions, and `latest` adds the rest on
   * demand.
   */
  #latest: Map<Key, RowVersion> | undefined
  /** For each version that `#latest` covers, the previous version of its key. `truncate` restores them. */
  readonly #replaced: (RowVersion | undefined)[] = []
  /** An index from field values to keys, for the first `#hashed` versions. It may also list discarded versions. */
  #byValues: WatchIndex<Key> | undefined
  #hashed = 0

  constructor(table: TableLayout) {
    this.#table = table
  }

  get latest(): ReadonlyMap<Key, RowVersion> {
    if (this.versions.length === 0) return NO_ROWS
    this.#latest ??= new Map()
    while (this.#replaced.length < this.versions.length) {
      const row = this.versions[this.#replaced.length] as RowVersion
      const key = row.keyIn(this.#table)
      this.#replaced.push(this.#latest.get(key))
      this.#latest.set(key, row)
    }
    return this.#latest
  }

  /** The draft's previous version of the key that the version at this position writes. */
  replacedAt(position: number): RowVersion | undefined {
    return this.latest.size === 0 ? undefined : this.#replaced[position]
  }

  /** Discards the versions after the first `length`. */
  truncate(length: number): void {
    assert(length <= this.versions.length, 'a savepoint cannot be ahead of its draft')
    while (this.#replaced.length > length) {
      const before = this.#replaced.pop()
      const key = (this.versions[this.#replaced.length] as RowVersion).keyIn(this.#table)
      if (before === undefined) this.#latest?.delete(key)
      else this.#latest?.set(key, before)
    }
    this.versions.length = length
    this.#hashed = Math.min(this.#hashed, length)
  }

  /**
   * Returns the last version of each row that may match the watches; the caller must test them. It uses an index,
   * because testing all rows in each statement would make a long transaction quadratic.
   */
  candidates(watches: readonly Watch[]): RowVersion[] {
    const table = this.#table
    const { latest } = this
    if (latest.size <= UNINDEXED_ROWS_MAX)
      return [...latest.values()].filter((row) =>
        watches.some(({ fields, hashes }) => hashes.includes(row.hash(table, fields) ?? -1)),
      )
    // No caller looks for tombstones, of which a cascade can write a million.
    const added = this.versions.slice(this.#hashed).filter(({ partition }) => partition !== TOMBSTONE)
    this.#hashed = this.versions.length
    this.#byValues ??= new WatchIndex()
    if (added.length > 0)
      this.#byValues.add(
        added.map((row) => row.keyIn(table)),
        (id) => hashesOf(table, added, [id]),
      )
    const rows: RowVersion[] = []
    for (const key of this.#byValues.find(watches))
      if (latest.has(key)) rows.push(latest.get(key) as RowVersion)
    return rows
  }
}

function hashesOf(
  table: TableLayout,
  rows: readonly RowVersion[],
  fields: readonly number[],
): (number | null)[] {
  return rows.map((row) => row.hash(table, fields))
}
