/**
 * Combines the cache misses of one event loop turn's reads into a few engine calls, because a call costs as
 * much as a dozen keys.
 *
 * It uses several calls rather than one, because the engine serves each call on a single thread, which is
 * slow when it reads from disk.
 *
 * Failure model: a failed batch fails each of its reads individually.
 */
import type { ByteString } from '../../base/bytes.ts'
import type { Clock } from '../../env/clock.ts'
import { ExecutionView } from '../apply/execution.ts'
import { AHEAD_KEYS_MIN, nextKeysMax } from '../apply/look-ahead.ts'
import type { ReadMemory } from '../memory/read-memory.ts'
import type { StateStore } from '../state/state-store.ts'

/** The number of batches per turn, which matches the engine's read threads. */
const BATCHES_PER_TURN = 3
/** The minimum number of keys that justifies a separate batch. */
const BATCH_KEYS_MIN = 16

export type ReadBatchCallbacks<Read> = {
  /**
   * Called synchronously for each read of a batch, in order. The view is current and holds the keys that the
   * read needed, unless the values are large.
   */
  readonly onFetched: (read: Read, view: ExecutionView) => void
  readonly onFailed: (read: Read, error: unknown, wasAlone: boolean) => void
}

type Waiting<Read> = { readonly read: Read; readonly keys: readonly ByteString[] }

export class ReadBatcher<Read> {
  readonly #store: StateStore
  readonly #clock: Clock
  readonly #memory: ReadMemory
  readonly #callbacks: ReadBatchCallbacks<Read>
  readonly #flush = (): void => this.#dispatchAll()
  #waiting: Waiting<Read>[] = []
  #waitingKeys = 0
  /** The most keys per batch. It adapts to the size of the values. */
  #keysMax = AHEAD_KEYS_MIN

  constructor(store: StateStore, clock: Clock, memory: ReadMemory, callbacks: ReadBatchCallbacks<Read>) {
    this.#memory = memory
    this.#store = store
    this.#clock = clock
    this.#callbacks = callbacks
  }

  /** The fetch starts at the end of the event loop turn. */
  add(read: Read, keys: readonly ByteString[]): void {
    if (this.#waiting.length === 0) this.#clock.endOfTurn(this.#flush)
    this.#waiting.push({ read, keys })
    this.#waitingKeys += keys.length
  }

  #dispatchAll(): void {
    const waiting = this.#waiting
    const share = Math.max(BATCH_KEYS_MIN, Math.ceil(this.#waitingKeys / BATCHES_PER_TURN))
    const keysMax = Math.min(this.#keysMax, share)
    this.#waiting = []
    this.#waitingKeys = 0
    let from = 0
    let keys = 0
    for (const [at, next] of waiting.entries()) {
      if (at > from && keys + next.keys.length > keysMax) {
        void this.#fetchBatch(waiting.slice(from, at))
        from = at
        keys = 0
      }
      keys += next.keys.length
    }
    void this.#fetchBatch(from === 0 ? waiting : waiting.slice(from))
  }

  /** Never rejects. */
  async #fetchBatch(batch: readonly Waiting<Read>[]): Promise<void> {
    const view = new ExecutionView(this.#store)
    const keys = new Set<ByteString>()
    for (const { keys: needed } of batch) for (const key of needed) keys.add(key)
    const lease = this.#memory.open()
    try {
      await view.fulfil([...keys], [], lease.guard)
    } catch (error) {
      for (const { read } of batch) this.#callbacks.onFailed(read, error, batch.length === 1)
      return
    } finally {
      lease.release()
    }
    this.#keysMax = nextKeysMax(this.#keysMax, view.fetchedBytes)
    for (const { read } of batch) {
      view.refresh()
      this.#callbacks.onFetched(read, view)
    }
  }
}
