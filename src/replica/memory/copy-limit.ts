/** Limits the cached values that one execution of a query copies, because no lease covers them. Further lookups miss. */
import { CHECKED_BYTES_MIN } from '../../base/memory-plan.ts'
import type { ReadMemory } from './read-memory.ts'

export class CopyLimit {
  bytes = 0
  hasRefused = false
  readonly #memory: ReadMemory
  #bytesMax: number | null = null

  constructor(memory: ReadMemory) {
    this.#memory = memory
  }

  reset(): void {
    this.bytes = 0
    this.hasRefused = false
    this.#bytesMax = null
  }

  /** Call after an execution. Reports its copies as garbage. */
  charge(): void {
    this.#memory.onCopied(this.bytes)
  }

  /** Call before a lookup. */
  refuses(): boolean {
    if (this.bytes < CHECKED_BYTES_MIN) return false
    this.#bytesMax ??= this.#memory.copiedBytesMax()
    this.hasRefused = this.bytes > this.#bytesMax
    return this.hasRefused
  }
}
