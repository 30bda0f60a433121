/**
 * An online checker for autoID collections of any size. The writer gives each row a serial number. A read
 * covers all rows, or a subset chosen by serial, and must be consistent with the outcomes reported before it
 * began and while it ran.
 *
 * An acknowledged row is present until its deletion is requested, and never returns once it is gone. The rows
 * of one write appear together, and refused rows never appear. A key belongs to one row forever and a row has
 * one key, so each row was written once.
 *
 * Time is the number of events reported to the oracle.
 */
import assert from 'node:assert/strict'

type KnownRow = {
  /** The serials of the rows in the same write. */
  readonly together: readonly number[]
  key: number | null
  /** Every read that begins after this time must see the row. */
  visibleAt: number
  /** The row's deletion has been requested. */
  isDeleteRequested: boolean
  /** No read that begins after this time may see the row. */
  deletedAt: number
}

export type StoredRow = readonly [key: number, serial: number]

const NEVER = Number.POSITIVE_INFINITY

export class AutoIdOracle {
  readonly #rows = new Map<number, KnownRow>()
  readonly #serials = new Map<number, number>()
  #time = 0
  acknowledged = 0
  reads = 0

  get keys(): readonly number[] {
    return [...this.#serials].flatMap(([key, serial]) => (this.#rowOf(serial).isDeleteRequested ? [] : [key]))
  }

  /** Call when a write is sent. */
  write(serials: readonly number[]): void {
    for (const serial of serials) {
      assert(!this.#rows.has(serial), `${serial} is written twice`)
      this.#rows.set(serial, {
        together: serials,
        key: null,
        visibleAt: NEVER,
        isDeleteRequested: false,
        deletedAt: NEVER,
      })
    }
  }

  /** Call when a write is acknowledged. `keys` are in row order. */
  written(serials: readonly number[], keys: readonly number[]): void {
    assert.equal(keys.length, serials.length, 'the reply must have one key per row')
    const now = ++this.#time
    for (const [at, serial] of serials.entries()) {
      this.#name(keys[at] as number, serial)
      const row = this.#rowOf(serial)
      row.visibleAt = Math.min(row.visibleAt, now)
    }
    this.acknowledged += serials.length
  }

  /** Call when the store reports that the write was not applied. */
  refused(serials: readonly number[]): void {
    for (const serial of serials) {
      const row = this.#rowOf(serial)
      assert(row.key === null, `the write of row ${serial} was refused, but the row had been read`)
      row.deletedAt = 0
    }
  }

  /** Call when a delete is sent. It may take effect at any time from now on. */
  delete(keys: readonly number[]): void {
    for (const key of keys) this.#rowWithKey(key).isDeleteRequested = true
  }

  deleted(keys: readonly number[]): void {
    const now = ++this.#time
    for (const key of keys) {
      const row = this.#rowWithKey(key)
      row.deletedAt = Math.min(row.deletedAt, now)
    }
  }

  /** Begins a read. Call the returned function with the rows found. Rows for which `isRequested` is false may be absent. */
  read(): (found: readonly StoredRow[], isRequested?: (serial: number) => boolean) => void {
    const began = ++this.#time
    return (found, isRequested = () => true) => {
      const now = ++this.#time
      this.reads += 1
      const present = new Set<number>()
      for (const [key, serial] of found) {
        assert(this.#rows.has(serial), `row ${serial} was never written`)
        const row = this.#rowOf(serial)
        assert(row.deletedAt !== 0, `the write of row ${serial} was refused, but the row is visible`)
        assert(row.deletedAt >= began, `row ${serial} was deleted, but is visible`)
        this.#name(key, serial)
        assert(!present.has(serial), `row ${serial} appears twice`)
        present.add(serial)
      }
      for (const [serial, row] of this.#rows) {
        if (present.has(serial)) row.visibleAt = Math.min(row.visibleAt, now)
        else if (isRequested(serial)) this.#missing(serial, row, { began, now, present })
      }
    }
  }

  #missing(
    serial: number,
    row: KnownRow,
    { began, now, present }: { readonly began: number; readonly now: number; readonly present: Set<number> },
  ): void {
    const { isDeleteRequested, visibleAt, together } = row
    if (isDeleteRequested) {
      // The row was present before, so it must have been deleted, and it may never return.
      if (visibleAt < began) row.deletedAt = Math.min(row.deletedAt, now)
      return
    }
    assert(visibleAt > began, `row ${serial} was visible and is now missing`)
    const other = together.find((one) => present.has(one))
    assert(other === undefined, `row ${serial} is missing, but row ${other} of the same write is visible`)
  }

  #name(key: number, serial: number): void {
    const known = this.#serials.get(key) ?? serial
    assert(known === serial, `key ${key} belongs to two rows, ${known} and ${serial}`)
    const row = this.#rowOf(serial)
    assert((row.key ?? key) === key, `row ${serial} has two keys, ${row.key} and ${key}`)
    row.key = key
    this.#serials.set(key, serial)
  }

  #rowOf(serial: number): KnownRow {
    return this.#rows.get(serial) ?? assert.fail(`row ${serial} was never written`)
  }

  #rowWithKey(key: number): KnownRow {
    return this.#rowOf(this.#serials.get(key) ?? assert.fail(`no row has key ${key}`))
  }
}
