/**
 * Admits the working memory of a connection's large requests while they arrive. The connection reads nothing while a request
 * waits, so its commands keep their order. The commands of an open transaction count as one request.
 *
 * Failure model: the rest of a refused request is discarded as it arrives, and the connection stays usable.
 */

import type { ByteString } from '../base/bytes.ts'
import { type StorageError, toStorageError } from '../base/errors/errors.ts'
import { holdRequest, MEMORY_COSTS, type MemoryLease, type MemoryLeases } from '../base/memory-lease.ts'
import { UNLEASED_BYTES_MAX } from '../base/memory-plan.ts'
import type { RespParser } from './resp/resp-parser.ts'

type Transaction = { readonly isOpen: boolean; readonly heldBytes: number }

export class RequestAdmission {
  readonly #leases: MemoryLeases
  readonly #parser: RespParser
  readonly #transaction: Transaction
  readonly #onDecided: () => void
  #arriving: MemoryLease | null = null
  /** By request number. */
  readonly #executing = new Map<number, MemoryLease>()
  #refusal: StorageError | null = null
  #isWaiting = false

  constructor(leases: MemoryLeases, parser: RespParser, transaction: Transaction, onDecided: () => void) {
    this.#leases = leases
    this.#parser = parser
    this.#transaction = transaction
    this.#onDecided = onDecided
  }

  get isWaiting(): boolean {
    return this.#isWaiting
  }

  /** Whether the rest of a refused request has yet to arrive. The parser holds none of its bytes. */
  get isDiscarding(): boolean {
    return this.#refusal !== null
  }

  /** Call for each chunk of input. No lease covers the chunks of a refused request. */
  received(bytes: number): void {
    if (this.#refusal !== null) this.#leases.charge(bytes)
  }

  /** Call when the parser needs more input. */
  update(): void {
    const queuedBytes = this.#transaction.isOpen ? this.#transaction.heldBytes : 0
    const bytes = this.#parser.partialBytes + queuedBytes
    if (bytes <= UNLEASED_BYTES_MAX || this.#refusal !== null) return
    this.#arriving ??= this.#leases.open(MEMORY_COSTS.redis)
    const wait = holdRequest(this.#arriving, bytes)
    if (wait === null) return
    this.#isWaiting = true
    void wait
      .catch((error: unknown) => {
        this.#refusal = toStorageError(error)
        this.#parser.discardRequest()
        this.#arriving?.release()
        this.#arriving = null
      })
      .then(() => {
        this.#isWaiting = false
        this.#onDecided()
      })
  }

  /** Call for each parsed request. Returns why it must not execute; its arguments are then incomplete. */
  start(request: number, name: ByteString, isQueued: boolean): StorageError | null {
    // The refusal may be that of the queued commands, which these two drop.
    const refusal = this.#refusal === null || /^(discard|reset)$/i.test(name) ? null : this.#refusal
    this.#refusal = null
    if (this.#arriving === null || isQueued) return refusal
    this.#executing.set(request, this.#arriving)
    this.#arriving = null
    return refusal
  }

  /** Transfers the lease of a request to a library call, which releases it. */
  take(request: number): MemoryLease {
    const lease = this.#executing.get(request) ?? this.#leases.open(MEMORY_COSTS.redis)
    this.#executing.delete(request)
    return lease
  }

  end(request: number): void {
    if (this.#executing.size > 0 && this.#executing.has(request)) this.take(request).release()
  }

  close(): void {
    this.#arriving?.release()
    for (const request of this.#executing.keys()) this.end(request)
  }
}
