/**
 * Watches a record in the local replica of the control group, and rereads it after each apply. The value may lag behind
 * the leader's, but is always committed.
 */
import type { ByteString } from '../../base/bytes.ts'
import type { StateStore } from '../../replica/state/state-store.ts'

export class RecordWatcher {
  readonly #key: ByteString
  readonly #onRecord: (record: ByteString) => void
  readonly #onFailure: (error: unknown) => void
  #last: ByteString | null = null
  #isReading = false
  #isStale = false
  #hasFailed = false

  /** `onRecord` is called for each changed value. `onFailure` is called for the first of consecutive failures. */
  constructor(key: ByteString, onRecord: (record: ByteString) => void, onFailure: (error: unknown) => void) {
    this.#key = key
    this.#onRecord = onRecord
    this.#onFailure = onFailure
  }

  /** No read of a newer value is pending or has failed. */
  get isCurrent(): boolean {
    return !this.#isReading && !this.#isStale
  }

  /** The last read failed and no other is running. A `refresh` is needed to become current. */
  get isStuck(): boolean {
    return this.#isStale && !this.#isReading
  }

  /** Call after the control group has applied an entry. */
  refresh(store: StateStore): void {
    const known = store.get(this.#key)
    if (known !== undefined) {
      this.#isStale = false
      this.#hasFailed = false
      this.#take(known)
      return
    }
    this.#isStale = true
    if (!this.#isReading) this.#read(store)
  }

  #read(store: StateStore): void {
    this.#isReading = true
    this.#isStale = false
    store.fetch([this.#key], []).then(
      ({ values }) => {
        this.#isReading = false
        this.#hasFailed = false
        // The cache may not have kept the fetched value.
        const known = store.get(this.#key)
        const found = known !== undefined ? known : values.get(this.#key)
        if (found !== undefined) this.#take(found)
        if (known !== undefined) this.#isStale = false
        else if (this.#isStale) this.#read(store)
      },
      (error: unknown) => {
        this.#isReading = false
        this.#isStale = true
        if (!this.#hasFailed) this.#onFailure(error)
        this.#hasFailed = true
      },
    )
  }

  #take(record: ByteString | null): void {
    if (record === null || record === this.#last) return
    this.#last = record
    this.#onRecord(record)
  }
}
