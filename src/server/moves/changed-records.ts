/** Tracks which records of a slot range were written since the last `take`. */
import type { ByteString } from '../../base/bytes.ts'
import { slotOfMovingRecord } from '../../kv/record-keys.ts'
import type { StateStore } from '../../replica/state/state-store.ts'
import type { WriteWatcher } from '../../replica/state/write-watchers.ts'

export class ChangedRecords {
  #keys = new Set<ByteString>()
  #isCleared = false
  readonly stop: () => void

  constructor(store: StateStore, first: number, last: number) {
    const onWrites: WriteWatcher['onWrites'] = (writes, clearsData) => {
      this.#isCleared ||= clearsData
      for (const { key } of writes) {
        const slot = slotOfMovingRecord(key)
        if (slot !== null && slot >= first && slot <= last) this.#keys.add(key)
      }
    }
    this.stop = store.watch({ onWrites })
  }

  get count(): number {
    return this.#keys.size
  }

  /** Returns null if all data was cleared, in which case the changed keys are unknown. */
  take(): readonly ByteString[] | null {
    const keys = this.#isCleared ? null : [...this.#keys]
    this.#keys = new Set()
    this.#isCleared = false
    return keys
  }
}
