/** How many calls are under way at once, and how many may wait for their turn; those that wait can leave. */
import assert from 'node:assert/strict'
import { storageError } from '../../base/errors.ts'

type Waiter = { readonly admit: () => void }

export class CallSlots {
  readonly #callsMax: number
  readonly #waitingMax: number
  readonly #waiting = new Set<Waiter>()
  #calls = 0

  constructor(callsMax: number, waitingMax: number) {
    assert(callsMax >= 1 && waitingMax >= 0)
    this.#callsMax = callsMax
    this.#waitingMax = waitingMax
  }

  /** Runs `call` in its turn. `overloaded` when too many wait; the signal's reason when it is aborted first. */
  async run<Result>(call: () => Promise<Result>, signal: AbortSignal): Promise<Result> {
    await this.#take(signal)
    try {
      return await call()
    } finally {
      this.#pass()
    }
  }

  async #take(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    if (this.#calls < this.#callsMax) {
      this.#calls++
      return
    }
    if (this.#waiting.size >= this.#waitingMax) {
      throw storageError('overloaded', {
        message: `the object store queue is full (${this.#waitingMax} calls); the request was not sent`,
      })
    }
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    const waiter: Waiter = { admit: resolve }
    const leave = (): void => {
      // Not there: it was admitted in this very turn, and has the slot.
      if (this.#waiting.delete(waiter)) reject(signal.reason as Error)
    }
    signal.addEventListener('abort', leave, { once: true })
    this.#waiting.add(waiter)
    try {
      await promise
    } finally {
      signal.removeEventListener('abort', leave)
    }
  }

  /** The slot goes to who waits longest, without being free in between. */
  #pass(): void {
    const [first] = this.#waiting
    if (first === undefined) {
      this.#calls--
      return
    }
    this.#waiting.delete(first)
    first.admit()
  }
}
