/** Tracks which records were written since the last `take`, for a copy that runs beside the writes. */
import type { ByteString } from '../../base/bytes.ts'
import { copyString } from '../../base/copy-string.ts'
import type { StateStore } from './state-store.ts'
import type { WriteWatcher } from './write-watchers.ts'

/** The memory of a string's header and of its entry in a set. */
const KEY_OVERHEAD_BYTES = 64

export class ChangedRecords {
  #keys = new Set<ByteString>()
  #bytes = 0
  #isUnknown = false
  readonly stop: () => void

  /** `tracksData` is false if only metadata records are tracked, which clearing the data does not change. */
  constructor(store: StateStore, isTracked: (key: ByteString) => boolean, tracksData = true) {
    const onWrites: WriteWatcher['onWrites'] = (writes, clearsData) => {
      this.#isUnknown ||= clearsData && tracksData
      for (const { key } of writes) {
        if (!isTracked(key) || this.#keys.has(key)) continue
        this.#keys.add(copyString(key))
        this.#bytes += key.length + KEY_OVERHEAD_BYTES
      }
    }
    this.stop = store.watch({ onWrites })
  }

  get count(): number {
    return this.#keys.size
  }

  /** The memory of the keys. */
  get bytes(): number {
    return this.#bytes
  }

  /** Returns null if the changed keys are unknown, because all data was cleared. */
  take(): readonly ByteString[] | null {
    const keys = this.#isUnknown ? null : [...this.#keys]
    this.#keys = new Set()
    this.#bytes = 0
    this.#isUnknown = false
    return keys
  }
}
