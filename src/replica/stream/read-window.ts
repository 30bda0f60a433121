/**
 * Decides how many bytes a node may have requested from one peer, over all its byte streams.
 *
 * The window must cover the round trip on a fast link, but on a slow link the same bytes would queue in front of Raft's heartbeats for
 * minutes. So it grows while chunks arrive about as fast as on an idle link, and shrinks while they queue.
 */
import assert from 'node:assert/strict'
import { CHUNK_BYTES_MAX, WINDOW_BYTES_MAX } from './stream-codec.ts'

/** The initial window too. It occupies a link of 125 kB/s for 33 ms. */
const WINDOW_BYTES_MIN = 4 * 1024
const CHUNK_BYTES_MIN = 1024
const CHUNKS_PER_WINDOW = 8
/** The delay that the streams may add to a link: a third of the default election timeout. */
const QUEUE_MS_MAX = 50
/** Limits the delay that is attributed to others. Two readers that share a slow link would otherwise outbid each other without end. */
const FOREIGN_DELAY_MS_MAX = 500
/** After this long without a chunk, the link may have changed. */
const STALE_MS = 10_000

export class ReadWindow {
  #bytes = WINDOW_BYTES_MIN
  /** The bytes that readers have requested and not yet passed on. This also bounds the memory of slow consumers. */
  #reservedBytes = 0
  /** The delay of a chunk that does not queue behind others. */
  #baseDelayMs = Number.POSITIVE_INFINITY
  #lastChunkMs = Number.NEGATIVE_INFINITY

  /** The size for the next request. */
  get chunkBytes(): number {
    return Math.max(CHUNK_BYTES_MIN, Math.min(CHUNK_BYTES_MAX, Math.floor(this.#bytes / CHUNKS_PER_WINDOW)))
  }

  get isFull(): boolean {
    return this.#reservedBytes + this.chunkBytes > this.#bytes
  }

  reserve(bytes: number): void {
    this.#reservedBytes += bytes
  }

  free(bytes: number): void {
    this.#reservedBytes -= bytes
    assert(this.#reservedBytes >= 0)
  }

  /** `delayMs` is the request's duration without the time that it stayed at the sender. The window doubles or halves per round trip. */
  onChunk(bytes: number, delayMs: number, nowMs: number): void {
    this.#lastChunkMs = nowMs
    // The smallest window causes no queue, so the delay comes from other traffic or from a busy event loop. Yielding would not remove it.
    if (this.#bytes === WINDOW_BYTES_MIN && delayMs > this.#baseDelayMs + QUEUE_MS_MAX)
      this.#baseDelayMs = Math.max(this.#baseDelayMs, Math.min(delayMs, FOREIGN_DELAY_MS_MAX))
    this.#baseDelayMs = Math.min(this.#baseDelayMs, delayMs)
    const step = delayMs > this.#baseDelayMs + QUEUE_MS_MAX ? -bytes / 2 : bytes
    this.#bytes = Math.max(WINDOW_BYTES_MIN, Math.min(WINDOW_BYTES_MAX, this.#bytes + step))
  }

  /** Call when a read begins. Consecutive reads keep the window, so that each file does not start slowly. */
  resetIfStale(nowMs: number): void {
    if (nowMs - this.#lastChunkMs > STALE_MS) this.reset()
  }

  reset(): void {
    this.#bytes = WINDOW_BYTES_MIN
    this.#baseDelayMs = Number.POSITIVE_INFINITY
  }
}
