/** Flags in shared memory that cancel work in a worker thread, which receives no messages while it computes. */

export class CancellationFlags {
  readonly buffer: SharedArrayBuffer
  readonly #flags: Uint8Array
  readonly #free: number[]
  /** In arrival order. */
  readonly #waiting = new Set<(flag: number) => void>()

  constructor(count: number) {
    this.buffer = new SharedArrayBuffer(count)
    this.#flags = new Uint8Array(this.buffer)
    this.#free = Array.from({ length: count }, (_, flag) => flag)
  }

  /** Null: all flags are in use. */
  acquire(): number | null {
    return this.#free.pop() ?? null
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
    if (next === undefined) this.#free.push(flag)
    else {
      this.#waiting.delete(next)
      next(flag)
    }
  }
}

/** For the worker: returns a function that throws once the flag is set. */
export function cancellationCheck(buffer: SharedArrayBuffer, flag: number): () => void {
  const flags = new Uint8Array(buffer)
  return () => {
    if (Atomics.load(flags, flag) !== 0) throw new Error('the request was cancelled')
  }
}
