/** Flags in shared memory that cancel work in a worker thread, which receives no messages while it computes. */

export class CancellationFlags {
  readonly buffer: SharedArrayBuffer
  readonly #flags: Uint8Array
  /** One byte per flag: 1 while it is in use. */
  readonly #used: Uint8Array
  /** In arrival order. */
  readonly #waiting = new Set<(flag: number) => void>()

  constructor(count: number) {
    this.buffer = new SharedArrayBuffer(count)
    this.#flags = new Uint8Array(this.buffer)
    this.#used = new Uint8Array(count)
  }

  /**
   * Returns the lowest free flag, because only the lowest-numbered flags have a shared-memory search slot. Returns null if
   * all flags are in use.
   */
  acquire(): number | null {
    const flag = this.#used.indexOf(0)
    if (flag < 0) return null
    this.#used[flag] = 1
    return flag
  }

  /** Resolves with a flag once one is released. Call it when `acquire` has returned null. */
  nextFree(): Promise<number> {
    return new Promise((resolve) => this.#waiting.add(resolve))
  }

  cancel(flag: number): void {
    Atomics.store(this.#flags, flag, 1)
  }

  cancelAll(): void {
    for (const flag of this.#flags.keys()) this.cancel(flag)
  }

  /** The worker must have finished the work that used the flag. */
  release(flag: number): void {
    Atomics.store(this.#flags, flag, 0)
    const [next] = this.#waiting
    if (next === undefined) this.#used[flag] = 0
    else {
      this.#waiting.delete(next)
      next(flag)
    }
  }
}

/** For the worker: returns a function that throws once the flag is set. */
export function cancellationCheck(flags: Uint8Array, flag: number): () => void {
  return () => {
    if (Atomics.load(flags, flag) !== 0) throw new Error('the request was cancelled')
  }
}
