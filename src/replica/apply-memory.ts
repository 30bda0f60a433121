/**
 * Paces apply while memory is short (docs/internals/design/memory-admission.md). Pacing only delays a command, so it never changes
 * a result.
 */
import { ENTRY_COST, PACED_BYTES_MIN, type ReplicationMemory } from '../base/memory-lease.ts'
import { inSmallSteps } from './read/read-memory.ts'
import type { Guard } from './state/engine-fetch.ts'

/** The engine's buffer and the string. */
const FETCH_COST = 2
/** What the key and the objects of a written record count beside its value. */
const RECORD_BYTES = 128

export class ApplyMemory {
  readonly #memory: ReplicationMemory
  #fetchedBytes = 0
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
      if (bytes < PACED_BYTES_MIN) return
      this.#fetchedBytes += bytes
      this.#memory.charge(bytes)
    })
  }

  beginEntry(bytes: number): void {
    this.#nextBytes = Math.max(this.#nextBytes, bytes * ENTRY_COST)
  }

  /** Returns null if the command may run at once. */
  beforeCommand(): Promise<void> | null {
    const bytes = this.#nextBytes
    this.#nextBytes = 0
    return bytes < PACED_BYTES_MIN ? null : this.#memory.untilAvailable(bytes)
  }

  /** Large commands tend to come together, so the next one waits until the memory of this one is available again. */
  afterCommand(valueBytes: number, records: number): void {
    const writtenBytes = valueBytes + records * RECORD_BYTES
    this.#nextBytes = this.#fetchedBytes * FETCH_COST + writtenBytes * ENTRY_COST
    this.#fetchedBytes = 0
    if (this.#nextBytes >= PACED_BYTES_MIN) this.#memory.charge(this.#nextBytes)
    this.needsFlush =
      writtenBytes >= PACED_BYTES_MIN && writtenBytes * ENTRY_COST > this.#memory.entryBytesMax() / 4
    // No measurement covers that flush yet.
    if (this.needsFlush) this.#nextBytes += writtenBytes * ENTRY_COST
  }
}
