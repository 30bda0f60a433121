/** Collects a thread's garbage when memory is short. V8 does not know the limit of the process, and an idle thread never collects. */
import type { ProcessMemory } from '../../env/memory.ts'

const MEASURED_BYTES_MIN = 4 * 1024 * 1024
/** The share of the available memory that garbage may reach. */
const GARBAGE_SHARE_MAX = 1 / 4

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
    if (this.#bytes - this.#measuredAtBytes < MEASURED_BYTES_MIN) return false
    this.#measuredAtBytes = this.#bytes
    const isDue = this.#bytes > this.#memory.measure().availableBytes * GARBAGE_SHARE_MAX
    if (isDue) this.collect()
    return isDue
  }

  collect(): void {
    this.#bytes = 0
    this.#measuredAtBytes = 0
    this.#memory.collectGarbage()
  }
}
