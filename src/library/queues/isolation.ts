/**
 * A suspect is a job that may have crashed its previous worker. If two suspects ran in one process, a crash would be
 * blamed on both. The workers of one `Database` therefore share this lock, and run one suspect at a time.
 */
import assert from 'node:assert/strict'

export class Isolation {
  #holder: object | null = null
  readonly #waiting = new Set<() => void>()

  /** Returns false if another suspect is running, and then calls `wake` when it has ended. */
  tryAcquire(suspect: object, wake: () => void): boolean {
    assert(this.#holder !== suspect, 'a suspect is started twice')
    if (this.#holder === null) this.#holder = suspect
    else this.#waiting.add(wake)
    return this.#holder === suspect
  }

  isHeldBy(suspect: object): boolean {
    return this.#holder === suspect
  }

  release(suspect: object): void {
    if (this.#holder !== suspect) return
    this.#holder = null
    for (const wake of this.#waiting) wake()
    this.#waiting.clear()
  }
}
