/**
 * Backpressure for large gRPC and REST requests: a body stays unread until the requests before it have released enough memory.
 * Requests start in arrival order, except that a connection at its own limit does not hold back the others.
 *
 * Failure model: an upload that stalls stops counting here, so it cannot block the queue. The memory budget may then reclaim it.
 */

/** Smaller requests bypass the queue: they arrive within the first HTTP/2 window, so delaying them would save no memory. */
const QUEUED_BYTES_MIN = 64 * 1024
const BUDGET_SHARE = 0.75
const NODE_BYTES_MAX = 128 * 1024 * 1024
const CONNECTION_BYTES_MAX = 16 * 1024 * 1024
const POLL_MS = 250
/**
 * An upload is stalled after this many polls without data. Counting polls instead of time keeps a blocked event loop from
 * making uploads look stalled.
 */
const STALLED_POLLS = 4

export type Upload = {
  readonly connection: object
  readonly bytes: number
  readonly start: () => void
  /** The number of polls since the upload last received data, or null once the body is complete. */
  idlePolls: number | null
}

export class UploadQueue {
  readonly #budgetBytes: number
  readonly #bytesMax: number
  readonly #waiting = new Set<Upload>()
  readonly #started = new Set<Upload>()
  #timer: NodeJS.Timeout | null = null

  constructor(budgetBytes: number) {
    this.#budgetBytes = budgetBytes
    this.#bytesMax = Math.min(NODE_BYTES_MAX, budgetBytes * BUDGET_SHARE)
  }

  /**
   * Queues the upload, and may start it before returning. A request larger than the whole budget starts immediately, so that
   * it is refused.
   */
  add(upload: Upload): void {
    if (upload.bytes < QUEUED_BYTES_MIN || upload.bytes > this.#budgetBytes) return upload.start()
    this.#waiting.add(upload)
    this.#startFitting()
  }

  /** Call when the request has been answered or cancelled. */
  remove(upload: Upload): void {
    if (this.#started.delete(upload) || this.#waiting.delete(upload)) this.#startFitting()
  }

  #startFitting(): void {
    const byConnection = new Map<object, number>()
    let usedBytes = 0
    const count = ({ connection, bytes }: Upload): void => {
      usedBytes += bytes
      byConnection.set(connection, bytes + (byConnection.get(connection) ?? 0))
    }
    for (const upload of this.#started) if ((upload.idlePolls ?? 0) < STALLED_POLLS) count(upload)
    const starting: Upload[] = []
    for (const upload of this.#waiting) {
      const ownBytes = byConnection.get(upload.connection) ?? 0
      if (ownBytes >= CONNECTION_BYTES_MAX) continue
      if (usedBytes > 0 && usedBytes + upload.bytes > this.#bytesMax) break
      count(upload)
      this.#waiting.delete(upload)
      this.#started.add(upload)
      starting.push(upload)
    }
    if (this.#waiting.size > 0 && this.#timer === null)
      this.#timer = setTimeout(() => this.#poll(), POLL_MS).unref()
    // Starting one upload can cancel another and re-enter this method, so check that each is still in `#started`.
    for (const upload of starting) if (this.#started.has(upload)) upload.start()
  }

  #poll(): void {
    this.#timer = null
    for (const upload of this.#started) if (upload.idlePolls !== null) upload.idlePolls++
    this.#startFitting()
  }
}
