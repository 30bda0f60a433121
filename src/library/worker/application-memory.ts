/**
 * Accounts for the copies of an embedded node's results on the application's heap. A full collection pauses the application, so
 * the node requests one only for a result that is large for the remaining memory, or if it would otherwise refuse work.
 *
 * Failure model: a busy application does not acknowledge a request, and the node continues after a timeout.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { COPY_COSTS, type MemoryLease } from '../../base/memory-lease.ts'
import {
  GARBAGE_BYTES_MIN,
  garbageBytesMax,
  LOW_BYTES,
  type MemorySizes,
  spareBytesFor,
} from '../../base/memory-plan.ts'
import type { FromWorker } from '../messages.ts'

const DECODING_MS = 20
const ACKNOWLEDGEMENT_TIMEOUT_MS = 1_000

export class ApplicationMemory {
  readonly #measure: () => MemorySizes
  readonly #post: (message: FromWorker) => void
  readonly #unacknowledged = new Map<number, AbortController>()
  #lastId = 0
  #collecting: Promise<void> | null = null
  #largeDelivery: Promise<void> | null = null
  /** The highest amount of available memory measured since the application's last garbage collection. */
  #peakBytes = Number.POSITIVE_INFINITY

  constructor(measure: () => MemorySizes, post: (message: FromWorker) => void) {
    this.#measure = measure
    this.#post = post
  }

  /** While memory is low, delays other large calls until the application has decoded a result that has been sent. */
  async awaitDelivery(lease: MemoryLease, resultBytes: number): Promise<void> {
    const bytes = resultBytes * COPY_COSTS.delivery
    const memory = this.#measure()
    if (memory.availableBytes - bytes >= LOW_BYTES) return
    // Account for the application's copy. The result has already been sent, so a refusal is ignored.
    void Promise.allSettled([lease.hold('delivery', bytes)])
    const shouldCollect = bytes > garbageBytesMax(memory)
    const delivered = sleep(DECODING_MS).then(() => this.#request(shouldCollect))
    if (shouldCollect) this.#largeDelivery = delivered
    await delivered
    if (this.#largeDelivery === delivered) this.#largeDelivery = null
  }

  /** Resolves once the copies of the last large result are collected and its lease is released. Null if they are. */
  untilDelivered(): Promise<void> | null {
    return this.#largeDelivery?.then(() => sleep(DECODING_MS)) ?? null
  }

  /**
   * Call after a garbage collection on the node's thread. If memory for writes is still short, this asks the
   * application to collect its garbage too.
   */
  onNodeCollected(): void {
    const memory = this.#measure()
    this.#peakBytes = Math.max(this.#peakBytes, memory.availableBytes)
    const hasGrown = this.#peakBytes - memory.availableBytes >= GARBAGE_BYTES_MIN
    if (hasGrown && spareBytesFor('write', memory) < 0) void this.collect()
  }

  collect(): Promise<void> {
    this.#collecting ??= this.#request(true).finally(() => {
      this.#collecting = null
    })
    return this.#collecting
  }

  onAcknowledged(id: number): void {
    this.#unacknowledged.get(id)?.abort()
  }

  async #request(shouldCollect: boolean): Promise<void> {
    const id = ++this.#lastId
    const acknowledged = new AbortController()
    this.#unacknowledged.set(id, acknowledged)
    this.#post({ kind: 'barrier', id, shouldCollect })
    await Promise.allSettled([sleep(ACKNOWLEDGEMENT_TIMEOUT_MS, null, { signal: acknowledged.signal })])
    this.#unacknowledged.delete(id)
    if (shouldCollect) this.#peakBytes = this.#measure().availableBytes
  }
}
