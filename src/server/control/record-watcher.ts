/**
 * A record of the control group as this node's own replica has it, looked at whenever that has applied something. It may lag
 * behind the leader's, never run ahead of what is committed.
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

  /** `onRecord`: of each that differs from the last one. `onFailure`: of the first of several in a row. */
  constructor(key: ByteString, onRecord: (record: ByteString) => void, onFailure: (error: unknown) => void) {
    this.#key = key
    this.#onRecord = onRecord
    this.#onFailure = onFailure
  }

  /** Nothing newer is being read, or could not be. */
  get isCurrent(): boolean {
    return !this.#isReading && !this.#isStale
  }

  /** The last read failed and no other is under way: it takes a `refresh` to become current. */
  get isStuck(): boolean {
    return this.#isStale && !this.#isReading
  }

  /** The control group applied something: look. */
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
        // The cache keeps only what it has room for.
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
