/** Collects a thread's garbage before it fills the memory. V8 does not know the limit of the process, and an idle thread never collects. */
import { GARBAGE_BYTES_MIN, garbageBytesMax } from '../../../base/memory-plan.ts'
import type { ProcessMemory } from '../../../env/memory.ts'

export class GarbageMeter {
  readonly #memory: ProcessMemory
  #bytes = 0
  #measuredAtBytes = 0

  constructor(memory: ProcessMemory) {
    this.#memory = memory
  }

  /** Call once the buffers of a call are unreachable. Returns whether it collected. */
  add(bytes: number): boolean {
    this.#bytes += bytes
    if (this.#bytes - this.#measuredAtBytes < GARBAGE_BYTES_MIN / 2) return false
    this.#measuredAtBytes = this.#bytes
    const isDue = this.#bytes > garbageBytesMax(this.#memory.measure())
    if (isDue) this.collect()
    return isDue
  }

  collect(): void {
    this.#bytes = 0
    this.#measuredAtBytes = 0
    this.#memory.collectGarbage()
  }
}
