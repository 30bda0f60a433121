/** The rows that a program has written to one shard, and has not proposed yet. */

import assert from 'node:assert/strict'
import { WatchIndex } from '../shard/watch-index.ts'
import type { Watch } from '../shard/watches.ts'
import type { Key } from '../values/cells.ts'
import type { RowVersion } from './row-version.ts'
import { fieldIn, type Table } from './table.ts'

/** Up to this many rows, testing each costs less than indexing them. */
const UNINDEXED_ROWS_MAX = 8

const NO_ROWS: ReadonlyMap<Key, RowVersion> = new Map()

export class OwnRows {
  /** Every version and tombstone, oldest first. */
  readonly versions: RowVersion[] = []
  readonly #table: Table
  /** The last version of each key among the first `#replaced.length`. A write that reads nothing never builds it. */
  #latest: Map<Key, RowVersion> | undefined
  /** For each of those versions, the one that it replaced. */
  readonly #replaced: (RowVersion | undefined)[] = []
  /** The first `#hashed` versions by their values. It may also list discarded ones. */
  #byValues: WatchIndex<Key> | undefined
  #hashed = 0

  constructor(table: Table) {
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

  /** The last versions of at least the rows that match. Testing all rows in each statement would make a long transaction quadratic. */
  candidates(watches: readonly Watch[]): RowVersion[] {
    const table = this.#table
    const { latest } = this
    if (latest.size <= UNINDEXED_ROWS_MAX)
      return [...latest.values()].filter((row) =>
        watches.some(({ fields, hashes }) =>
          hashes.includes(row.hash(fields.map((id) => fieldIn(table, id))) ?? -1),
        ),
      )
    const added = this.versions.slice(this.#hashed)
    this.#hashed = this.versions.length
    this.#byValues ??= new WatchIndex()
    if (added.length > 0)
      this.#byValues.add(
        added.map((row) => row.keyIn(table)),
        (id) => added.map((row) => row.hash([fieldIn(table, id)])),
      )
    return [...new Set(this.#byValues.find(watches))].flatMap((key) => latest.get(key) ?? [])
  }
}
