/**
 * Admits the memory of key reads (docs/internals/design/memory-admission.md). The engine reports the size of a value only by
 * reading it. So unless memory is ample, a read fetches in steps whose batches start with one record, and few steps run at a time.
 *
 * Failure model: a fetch rejects with `memoryExhausted` if its read does not fit.
 */

import type { ByteString } from '../../base/bytes.ts'
import { Queue } from '../../base/containers/queue.ts'
import type { KeyRange, KeyValue } from '../../base/machine.ts'
import { COPY_COSTS, MEMORY_COSTS, type MemoryLease, type MemoryLeases } from '../../base/memory-lease.ts'
import { AMPLE_OFFER_BYTES, CHECKED_BYTES_MIN, UNLEASED_BYTES_MAX } from '../../base/memory-plan.ts'
import type { BatchSize, EngineReader } from '../../env/engine.ts'
import { bytesOf, type Guard, isExhausted } from '../state/engine-fetch.ts'

const STEP_BYTES = 2 * 1024 * 1024
const BATCH_GROWTH = 4
const STEP_RANGES_MAX = 4
const STEP_RECORDS_MAX = 1_024
const EXPECTED_DECAY = 0.9
const RUNNING_STEPS_MAX = 2

/** Opens the leases of one replica's reads, and limits their concurrent steps. */
export class ReadMemory {
  /** The size of the largest recent record. Large values tend to be read together, so a step leases this much in advance. */
  expectedBytes = 0
  readonly #leases: MemoryLeases
  readonly #waiting = new Queue<() => void>()
  #runningSteps = 0

  constructor(leases: MemoryLeases) {
    this.#leases = leases
  }

  /** `omitsValues`: see `Machine.omitsValues`. `onSlow` is called once, when the read waits for memory or for its turn among large values. */
  open(omitsValues = false, onSlow: (() => void) | null = null): ReadLease {
    return new ReadLease(
      this.#leases.open(omitsValues ? MEMORY_COSTS.keyNames : MEMORY_COSTS.keys),
      this,
      onSlow,
    )
  }

  /** The size of the cached values that a read may use now without a lease. */
  copiedBytesMax(): number {
    const lease = this.#leases.open(MEMORY_COSTS.keys)
    const bytes = peekOffer(lease)
    lease.release()
    return bytes >= AMPLE_OFFER_BYTES ? Number.POSITIVE_INFINITY : bytes / COPY_COSTS.value
  }

  onCopied(bytes: number): void {
    if (bytes >= CHECKED_BYTES_MIN) this.#leases.charge(bytes * COPY_COSTS.value)
  }

  async inTurn<Result>(step: () => Promise<Result>): Promise<Result> {
    if (this.#runningSteps < this.#runningStepsMax) this.#runningSteps += 1
    else await new Promise<void>((resolve) => this.#waiting.push(resolve))
    try {
      return await step()
    } finally {
      this.#runningSteps -= 1
      while (this.#runningSteps < this.#runningStepsMax) {
        const next = this.#waiting.shift()
        if (next === undefined) break
        this.#runningSteps += 1
        next()
      }
    }
  }

  /** An iterator loads a block from each level of the engine, so a step among large values takes several times their size. */
  get #runningStepsMax(): number {
    return this.expectedBytes > STEP_BYTES ? 1 : RUNNING_STEPS_MAX
  }
}

export class ReadLease {
  readonly #lease: MemoryLease
  readonly #memory: ReadMemory
  /** The first key of each charged step. A repeated fetch thus replaces its charge. */
  readonly #parts = new Set<ByteString>()
  readonly #batchSize: GrowingBatchSize
  #flushCount = 0
  #onSlow: (() => void) | null

  constructor(lease: MemoryLease, memory: ReadMemory, onSlow: (() => void) | null) {
    this.#onSlow = onSlow
    this.#lease = lease
    this.#memory = memory
    this.#batchSize = new GrowingBatchSize(memory.expectedBytes)
  }

  /** The steps of one call see one state only on a snapshot, or if no flush intervenes. */
  readonly guard = (engine: EngineReader, flushCount = 0): EngineReader => {
    // A flush invalidates the earlier fetches, and the read repeats them in different steps.
    if (flushCount !== this.#flushCount) void this.keep(0)
    this.#flushCount = flushCount
    if (peekOffer(this.#lease) >= AMPLE_OFFER_BYTES) return engine
    return { getMany: (keys) => this.#getMany(engine, keys), range: (range) => this.#range(engine, range) }
  }

  /** A long read has dropped its pages, and keeps this much of them for its reply. */
  keep(bytes: number): Promise<void> | null {
    for (const part of this.#parts) this.#lease.free(part)
    this.#parts.clear()
    return bytes > UNLEASED_BYTES_MAX ? this.#lease.hold(this.#parts, bytes * COPY_COSTS.value) : null
  }

  release(): void {
    this.#lease.release()
  }

  async #getMany(engine: EngineReader, keys: readonly ByteString[]): Promise<(ByteString | null)[]> {
    const values: (ByteString | null)[] = []
    while (values.length < keys.length) {
      const part = keys.slice(values.length, values.length + this.#batchSize.records)
      values.push(
        ...(await this.#step(
          part[0] as ByteString,
          async () => {
            const found = await engine.getMany(part, true)
            this.#batchSize.adapt(found.map(sizeOfValue))
            return found
          },
          sizeOfValue,
        )),
      )
    }
    return values
  }

  #range(engine: EngineReader, range: KeyRange): Promise<KeyValue[]> {
    return rangeInSteps(range, this.#batchSize, (part) =>
      this.#step(
        part.from,
        () => engine.range(part),
        ({ key, value }) => key.length + value.length,
      ),
    )
  }

  /** A step never waits for memory while it has records or a turn. It drops them, and starts again once the memory is granted. */
  async #step<Found>(
    part: ByteString,
    read: () => Promise<readonly Found[]>,
    sizeOf: (found: Found) => number,
    hasWaited = false,
  ): Promise<readonly Found[]> {
    const memory = this.#memory
    if (memory.expectedBytes > STEP_BYTES) this.#reportSlow()
    const outcome = await memory.inTurn(async () => {
      const expected =
        hasWaited || memory.expectedBytes <= STEP_BYTES ? null : this.#hold(part, memory.expectedBytes)
      // Only its actual size may get a read refused.
      if (expected !== null) return { wait: Promise.allSettled([expected]) }
      const found = await read()
      const sizes = found.map(sizeOf)
      memory.expectedBytes = Math.max(memory.expectedBytes * EXPECTED_DECAY, ...sizes)
      const bytes = sizes.reduce((sum, size) => sum + size, 0)
      const wait = this.#hold(part, bytes)
      if (wait !== null) return { wait }
      // The engine has freed its copies, and this reply makes none.
      if (this.#lease.costs === MEMORY_COSTS.keyNames && this.#parts.has(part))
        void this.#lease.hold(part, bytes)
      return { found }
    })
    if (outcome.found !== undefined) return outcome.found
    this.#reportSlow()
    return outcome.wait.then(() => this.#step(part, read, sizeOf, true))
  }

  #reportSlow(): void {
    this.#onSlow?.()
    this.#onSlow = null
  }

  #hold(part: ByteString, bytes: number): Promise<void> | null {
    if (bytes <= UNLEASED_BYTES_MAX) return this.#parts.delete(part) ? this.#lease.hold(part, 0) : null
    this.#parts.add(part)
    return this.#lease.hold(part, bytes * this.#lease.costs.result)
  }
}

/**
 * For apply and scripts, which cannot wait for a lease. A fetch ends after its first large values, so the command reaches its read
 * limit before much more is in memory. A step ends when the result of `onFetched` settles.
 */
export function inSmallSteps(onFetched?: (bytes: number) => Promise<void> | null): Guard {
  return (engine) => ({
    ioBatches: { firstReads: 1, bytesMax: STEP_BYTES, rangesMax: STEP_RANGES_MAX },
    async getMany(keys, isPrefix) {
      const values = await engine.getMany(keys, isPrefix)
      await onFetched?.(values.reduce((sum, value) => sum + sizeOfValue(value), 0))
      return values
    },
    range(range) {
      return rangeInSteps(range, new GrowingBatchSize(0), async (part) => {
        const found = await engine.range(part)
        await onFetched?.(bytesOf(found))
        return found
      })
    },
  })
}

function sizeOfValue(value: ByteString | null): number {
  return value?.length ?? 0
}

/** The memory that the lease is offered, which it does not keep. */
function peekOffer(lease: MemoryLease): number {
  const bytes = lease.offer(lease)
  void lease.hold(lease, 0)
  return bytes
}

/** Grows while the records are small. A step is one batch of keys, or the batches of a range up to `STEP_BYTES`. */
class GrowingBatchSize implements BatchSize {
  records = 1
  /** The size of the last large value. It decays quickly, because each batch is a call into the engine. */
  #recentBytes: number

  constructor(expectedBytes: number) {
    this.#recentBytes = expectedBytes
  }

  adapt(sizes: readonly number[]): void {
    const largest = Math.max(1, ...sizes)
    const grown = Math.max(this.records, sizes.length * BATCH_GROWTH)
    const fitting = Math.ceil(STEP_BYTES / Math.max(largest, this.#recentBytes))
    this.records = Math.min(grown, fitting, STEP_RECORDS_MAX)
    this.#recentBytes = Math.max(largest, this.#recentBytes / BATCH_GROWTH ** sizes.length)
  }
}

async function rangeInSteps(
  range: KeyRange,
  batchSize: BatchSize,
  read: EngineReader['range'],
): Promise<KeyValue[]> {
  const records: KeyValue[] = []
  let { from, bytesMax = Number.POSITIVE_INFINITY } = range
  while (records.length < range.limit && bytesMax >= 0) {
    const limit = Math.min(range.limit - records.length, STEP_RECORDS_MAX)
    const part = { from, to: range.to, limit, bytesMax: Math.min(bytesMax, STEP_BYTES), batchSize }
    const found = await read(part)
    records.push(...found)
    if (isExhausted(part, found)) break
    from = `${(found.at(-1) as KeyValue).key}\x00`
    bytesMax -= bytesOf(found)
  }
  return records
}
