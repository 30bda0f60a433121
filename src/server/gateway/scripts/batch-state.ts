/**
 * The applied state as a batch of scripts reads it. The state does not change during the batch, so whatever is
 * fetched from the engine stays valid.
 *
 * Most cache misses are keys or members that a script is about to create. In optimistic mode such a record is assumed
 * to be absent, and the assumptions are verified in bulk. That saves a fetch per record. After a wrong assumption the
 * results are invalid, but the next attempt finds the fetched records in memory.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import {
  COMMAND_READ_BYTES_MAX,
  type KeyRange,
  type MachineView,
  partOf,
  type RangePart,
} from '../../../base/machine.ts'
import { type Clock, sleep } from '../../../env/clock.ts'
import type { Message, Receivers } from '../../../redis/subscriptions.ts'
import { ExecutionView } from '../../../replica/apply/execution.ts'
import type { PreparationBatch } from '../../../replica/apply/preparation.ts'
import { inSmallSteps } from '../../../replica/memory/read-memory.ts'
import { type Guard, IO_BATCH_LIMITS } from '../../../replica/state/engine-fetch.ts'
import type { KvCommand } from '../../../state/keys/command.ts'
import { memoryLimits } from '../../../state/keys/command-limits.ts'
import { mayBeAbsent, pageKeysAround } from '../../../state/keys/record-keys.ts'

/** How long the batch may run before the event loop gets a turn. */
const SLICE_MS = 5
/** Extra records per range fetch: consecutive scripts that pop from one key each ask for a few more. */
const READ_AHEAD_RECORDS = 32

/** The number of tree pages fetched on either side of a missing page, once a script has had many cache misses. */
const READ_AHEAD_PAGES = 16
const MISSES_BEFORE_READ_AHEAD = 64
const READ_AHEAD_BYTES_MAX = 64 * 1024 * 1024
/** Bounds the time for which one fetch blocks the event loop. */
const FETCH_KEYS_MAX = 2_048
/** The limits on the records that a batch keeps after reading them from the store's cache. */
const CACHED_MAX = { records: 512, valueBytes: 4_096 }
const LARGE_FETCH_BYTES = 1024 * 1024
/** The keys in the first engine call of a verification. */
const VERIFIED_KEYS_FIRST = 512

/** Thrown to restart the batch after a wrong assumption. */
export const WRONG_ASSUMPTION = new Error('a record that was assumed to be absent exists')
/** Thrown when the proposer has cancelled the batch. */
export const CANCELLED = new Error('the batch was cancelled')

type Batch = Pick<PreparationBatch<KvCommand>, 'store' | 'isCancelled' | 'contextOf'>

export class BatchState implements MachineView {
  readonly #batch: Batch
  readonly #clock: Clock
  readonly #memory: ExecutionView
  readonly #values = new Map<ByteString, ByteString | null>()
  /** Short records from the store's off-heap cache, which copies a value for every read. */
  readonly #seen = new Map<ByteString, ByteString | null>()
  readonly #ranges = new Map<string, { readonly limit: number; readonly part: RangePart }>()
  readonly #assumed = new Set<ByteString>()
  readonly #missingKeys = new Set<ByteString>()
  readonly #missingRanges = new Map<string, KeyRange>()
  readonly #receivers: Receivers | null
  /**
   * The pending refresh of `#receivers`, which runs at most once per batch. Undefined before it starts, and null after it
   * ends.
   */
  #refresh: Promise<void> | null | undefined
  #sliceEndMs: number
  #misses = 0
  #isOptimistic = true
  #wrongAssumptions = 0
  /** The read limit that follows from the memory limit of the entry; infinite without one. */
  readonly readBytesMax: number
  /** The total size of the fetched records. */
  bytes = 0
  /**
   * A command has read a range up to a byte limit, as a flush does. Staged writes do not count toward that limit, so the
   * command may see other records when it is applied.
   */
  hasReadLimitedRange = false

  constructor(batch: Batch, clock: Clock, receivers: Receivers | null) {
    const { memoryBytesMax } = batch.contextOf(0)
    this.readBytesMax =
      memoryBytesMax === undefined ? Number.POSITIVE_INFINITY : memoryLimits(memoryBytesMax).readBytesMax
    this.#batch = batch
    this.#receivers = receivers
    this.#clock = clock
    this.#memory = new ExecutionView(batch.store)
    this.#sliceEndMs = clock.monotonicMs() + SLICE_MS
  }

  get(key: ByteString): ByteString | null | undefined {
    const seen = this.#seen.get(key)
    if (seen !== undefined) return seen
    if (this.#assumed.has(key)) return null
    const known = this.#memory.get(key)
    if (
      known !== undefined &&
      this.#seen.size < CACHED_MAX.records &&
      (known?.length ?? 0) <= CACHED_MAX.valueBytes
    )
      this.#seen.set(key, known)
    const value = known === undefined ? this.#values.get(key) : known
    if (value !== undefined) return value
    if (this.#isOptimistic && mayBeAbsent(key)) {
      this.#assumed.add(key)
      return null
    }
    this.#missingKeys.add(key)
    this.#misses += 1
    if (
      this.#misses > MISSES_BEFORE_READ_AHEAD &&
      this.bytes < READ_AHEAD_BYTES_MAX &&
      this.#missingKeys.size === 1
    )
      this.#readAhead(key)
    return undefined
  }

  range(range: KeyRange): RangePart | undefined {
    this.hasReadLimitedRange ||=
      range.isReadLimit !== true && range.bytesMax !== undefined && range.bytesMax < COMMAND_READ_BYTES_MAX
    const known = this.#memory.range(range)
    if (known !== undefined) return known
    const id = boundsOf(range)
    const fetched = this.#ranges.get(id)
    if (
      fetched !== undefined &&
      (range.limit <= fetched.limit || fetched.part.records.length < fetched.limit)
    )
      return partOf(fetched.part.records, range)
    this.#missingRanges.set(id, { ...range, limit: range.limit + READ_AHEAD_RECORDS })
    return undefined
  }

  /** The reply of PUBLISH. Returns undefined, like a cache miss, until the next fetch has refreshed the subscriber counts. */
  countReceivers(message: Message): ReturnType<Receivers['count']> | undefined {
    if (this.#receivers === null) return 0
    if (this.#refresh === undefined) this.#refresh = this.#receivers.refresh()
    return this.#refresh === null ? this.#receivers.count(message) : undefined
  }

  /** Repeats `attempt` until it finds everything in memory. */
  async settle<Result>(attempt: () => Result | undefined): Promise<Result> {
    for (;;) {
      const result = attempt()
      if (result !== undefined) return result
      await this.fetch()
    }
  }

  /** Fetches what was missed, and verifies the assumptions so far. */
  async fetch(): Promise<void> {
    if (this.#refresh instanceof Promise) {
      await this.#refresh
      this.#refresh = null
      this.resume()
    }
    while (this.#assumed.size + this.#missingKeys.size + this.#missingRanges.size > 0) await this.fetchPart()
  }

  /** One round of `fetch`. */
  async fetchPart(): Promise<void> {
    const keys = [...this.#missingKeys]
    for (const key of this.#assumed) if (keys.push(key) >= FETCH_KEYS_MAX) break
    if (keys.length + this.#missingRanges.size === 0) return
    const view = new ExecutionView(this.#batch.store)
    const isVerification = this.#missingKeys.size + this.#missingRanges.size === 0
    const guard = Number.isFinite(this.readBytesMax) ? inSmallSteps() : undefined
    await view.fulfil(keys, [...this.#missingRanges.values()], isVerification ? atOnce(guard) : guard)
    this.resume()
    view.refresh()
    const bytesBefore = this.bytes
    this.#keep(view, keys)
    if (this.bytes <= this.readBytesMax / 4 || this.bytes - bytesBefore < LARGE_FETCH_BYTES) return
    // Let the command check its memory limit before it asks for the rest. After a wrong assumption it runs again anyway.
    this.#missingKeys.clear()
    this.#missingRanges.clear()
    if (this.hasWrongAssumption) this.#assumed.clear()
  }

  /** Whether a fetch has refuted an assumption since `beginAttempt`. */
  get hasWrongAssumption(): boolean {
    return this.#wrongAssumptions > 0
  }

  get wrongAssumptions(): number {
    return this.#wrongAssumptions
  }

  get hasManyAssumptions(): boolean {
    return this.#assumed.size >= FETCH_KEYS_MAX
  }

  /** As `fetch`, and throws `WRONG_ASSUMPTION` if the results so far are invalid. */
  async verify(): Promise<void> {
    await this.fetch()
    if (this.hasWrongAssumption) throw WRONG_ASSUMPTION
  }

  /** Call after `fetch`, when no result rests on a wrong assumption any more. */
  beginAttempt(mode: 'optimistic' | 'strict'): void {
    assert(this.#assumed.size === 0, 'an assumption is unverified')
    this.#isOptimistic = mode === 'optimistic'
    this.#wrongAssumptions = 0
  }

  get isCancelled(): boolean {
    return this.#batch.isCancelled()
  }

  get isSliceOver(): boolean {
    return this.#clock.monotonicMs() >= this.#sliceEndMs
  }

  async yieldLoop(): Promise<void> {
    await sleep(this.#clock, 0)
    this.resume()
  }

  /** Call after every wait. */
  resume(): void {
    if (this.#batch.isCancelled()) throw CANCELLED
    this.#sliceEndMs = this.#clock.monotonicMs() + SLICE_MS
  }

  #readAhead(missing: ByteString): void {
    for (const key of pageKeysAround(missing, READ_AHEAD_PAGES))
      if (!this.#values.has(key) && this.#memory.get(key) === undefined) this.#missingKeys.add(key)
  }

  /**
   * Caches the fetched records and checks the assumptions about them. The engine may have returned only some of those
   * requested.
   */
  #keep(view: ExecutionView, keys: readonly ByteString[]): void {
    for (const key of keys) {
      const value = view.get(key)
      if (value === undefined) continue
      this.#values.set(key, value)
      this.#missingKeys.delete(key)
      if (this.#assumed.delete(key) && value !== null) this.#wrongAssumptions += 1
      this.bytes += value?.length ?? 0
    }
    for (const [id, range] of this.#missingRanges) {
      const part = view.range(range)
      if (part === undefined) continue
      this.#ranges.set(id, { limit: range.limit, part })
      this.#missingRanges.delete(id)
      this.bytes += part.bytes
    }
  }
}

/**
 * Assumed records are nearly always absent, so their fetch does not start with a small engine call. The engine shortens that
 * call instead, if it holds large values.
 */
function atOnce(guard: Guard | undefined): Guard {
  return (engine, flushCount) => {
    const guarded: ReturnType<Guard> = guard?.(engine, flushCount) ?? engine
    let calls = 0
    return {
      getMany: (keys) => guarded.getMany(keys, calls++ === 0 ? 'bounded' : true),
      range: (range) => guarded.range(range),
      ioBatches: { ...(guarded.ioBatches ?? IO_BATCH_LIMITS), firstReads: VERIFIED_KEYS_FIRST },
    }
  }
}

function boundsOf({ from, to, bytesMax }: KeyRange): string {
  return `${bytesMax}:${from.length}:${from}${to}`
}
