/**
 * Tracks one Redis connection's usage of the memory budget that all clients share: unparsed input, queued and executing
 * commands, and unsent replies.
 *
 * Failure model: if the budget reclaims input, the client gets its pending replies and then an error, and
 * nothing after them is executed. If it reclaims replies, the connection closes at once.
 */
import type { ReplyQueue } from './reply-queue.ts'
import type { RespParser } from './resp/resp-parser.ts'

/** A connection stops reading when the total size of its unanswered requests exceeds this. */
const EXECUTING_BYTES_MAX = 16 * 1024 * 1024
/** Replaces `EXECUTING_BYTES_MAX` under memory pressure. */
const PRESSURE_EXECUTING_BYTES_MAX = 256 * 1024
/**
 * Under memory pressure, a connection stops reading when its unsent output exceeds this. It is above the socket's high-water
 * mark, so a drain event always follows.
 */
const PRESSURE_OUTPUT_BYTES_MAX = 2 * 1024 * 1024

export type MemoryLimits = {
  update(): void
  readonly isUnderMemoryPressure: boolean
  report(limit: 'request-size'): void
}

type Transaction = { readonly heldBytes: number; abort(): void; unwatch(): void }
type Owner = { readonly onInputDropped: () => void; readonly destroy: () => void }

export class ConnectionMemory {
  /** The total size of the arguments of the HOLDFAST.CALL commands that reply out of order (library-calls.ts). */
  callBytes = 0
  readonly #parser: RespParser
  readonly #replies: ReplyQueue
  readonly #transaction: Transaction
  readonly #limits: MemoryLimits | undefined
  readonly #owner: Owner
  /** Parsed requests without a reply, counted per batch instead of per command. `end`: the number of the next request. */
  readonly #batches: { readonly end: number; readonly bytes: number }[] = []
  #batchBytes = 0
  #isDestroyed = false

  constructor(
    parser: RespParser,
    replies: ReplyQueue,
    transaction: Transaction,
    limits: MemoryLimits | undefined,
    owner: Owner,
  ) {
    this.#parser = parser
    this.#replies = replies
    this.#transaction = transaction
    this.#limits = limits
    this.#owner = owner
  }

  get mustPause(): boolean {
    if (this.#limits?.isUnderMemoryPressure !== true)
      return (
        this.#batchBytes + this.callBytes > EXECUTING_BYTES_MAX &&
        this.#executingBytes() > EXECUTING_BYTES_MAX
      )
    return (
      this.#executingBytes() > PRESSURE_EXECUTING_BYTES_MAX ||
      this.#replies.waitingBytes > PRESSURE_OUTPUT_BYTES_MAX
    )
  }

  /** See `ReplyQueue.isBacklogged`. */
  isBacklogged(bytesMax: number, expectsReplies: boolean): boolean {
    return this.#replies.isBacklogged(bytesMax, expectsReplies)
  }

  /** `inputBytes`: what the parser held before it was last run. */
  update(inputBytes: number): void {
    if (this.#limits === undefined) return
    const bytes = inputBytes - this.#parser.heldBytes
    const { owed, answered } = this.#replies
    if (owed > 0 && bytes > 0) {
      this.#batches.push({ end: answered + owed, bytes })
      this.#batchBytes += bytes
    }
    this.#limits.update()
  }

  heldBytes(): number {
    return this.#executingBytes() + this.reclaimableBytes()
  }

  reclaimableBytes(): number {
    return this.#isDestroyed ? 0 : this.#inputBytes() + this.#replies.memoryBytes
  }

  reclaim(message: string): void {
    this.#isDestroyed = this.#replies.memoryBytes > this.#inputBytes()
    this.#parser.abort(`ERR ${message}`)
    this.#transaction.abort()
    this.#transaction.unwatch()
    if (this.#isDestroyed) this.#owner.destroy()
    else this.#owner.onInputDropped()
  }

  #inputBytes(): number {
    return this.#parser.heldBytes + this.#transaction.heldBytes
  }

  #executingBytes(): number {
    while ((this.#batches[0]?.end ?? Number.POSITIVE_INFINITY) <= this.#replies.answered)
      this.#batchBytes -= this.#batches.shift()?.bytes ?? 0
    return this.#batchBytes + this.callBytes
  }
}
