/**
 * Paces apply unless memory is ample (docs/internals/design/memory-admission.md). Pacing only delays a command, so it never changes
 * a result.
 */
import { COPY_COSTS, type ReplicationMemory } from '../../base/memory-lease.ts'
import { CHECKED_BYTES_MIN } from '../../base/memory-plan.ts'
import type { Guard } from '../state/engine-fetch.ts'
import { inSmallSteps } from './read-memory.ts'

/** What the key and the objects of a written record count beside its value. */
const RECORD_BYTES = 128

export class ApplyMemory {
  readonly #memory: ReplicationMemory
  #fetchedBytes = 0
  #stepBytesMax = 0
  /** The estimated memory of the next command. */
  #nextBytes = 0
  /** The writes of the last command should reach the engine before further ones join them. */
  needsFlush = false

  constructor(memory: ReplicationMemory) {
    this.#memory = memory
  }

  guard(): Guard | undefined {
    if (!Number.isFinite(this.#memory.entryBytesMax())) return undefined
    return inSmallSteps((bytes) => {
      if (bytes < CHECKED_BYTES_MIN) return null
      this.#fetchedBytes += bytes
      this.#stepBytesMax = Math.max(this.#stepBytesMax, bytes)
      this.#memory.charge(bytes)
      // The command's memory limit dates from its proposal. Earlier commands or a compaction may have taken that memory since.
      return this.#memory.untilAvailable(bytes * COPY_COSTS.fetch)
    })
  }

  beginEntry(bytes: number): void {
    this.#nextBytes = Math.max(this.#nextBytes, bytes * COPY_COSTS.entry)
  }

  /** Returns null if the command may run at once. */
  beforeCommand(): Promise<void> | null {
    const bytes = this.#nextBytes
    this.#nextBytes = 0
    return bytes < CHECKED_BYTES_MIN ? null : this.#memory.untilAvailable(bytes)
  }

  /** Large commands tend to come together, so the next one waits until the memory of this one is available again. */
  afterCommand(valueBytes: number, records: number): void {
    const writtenBytes = valueBytes + records * RECORD_BYTES
    this.#nextBytes = this.#fetchedBytes * COPY_COSTS.value + writtenBytes * COPY_COSTS.entry
    if (this.#nextBytes >= CHECKED_BYTES_MIN) this.#memory.charge(this.#nextBytes)
    // The engine has freed its copies of the last fetch, but the next command would need them again.
    this.#nextBytes += this.#stepBytesMax * (COPY_COSTS.fetch - COPY_COSTS.value)
    this.#fetchedBytes = 0
    this.#stepBytesMax = 0
    this.needsFlush =
      writtenBytes >= CHECKED_BYTES_MIN && writtenBytes * COPY_COSTS.entry > this.#memory.entryBytesMax() / 4
    // No measurement covers that flush yet.
    if (this.needsFlush) this.#nextBytes += writtenBytes * COPY_COSTS.entry
  }
}
