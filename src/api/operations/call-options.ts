/** The caller and the options of an operation. */

import type { CancelSignal } from '../../base/cancellation.ts'
import type { MemoryLease } from '../../base/memory-lease.ts'
import type { Origin, Principal } from '../../state/auth/access.ts'
import type { DedupTag } from '../../state/keys/command.ts'

export type CallOptions = {
  /** The Milvus database that collection and snapshot operations use. */
  readonly database: string
  /**
   * Identifies a remote call, whose attempts may run on several nodes at once. They all have the same `id`. They also have the
   * same `sequence`, except that it numbers the attempts of an `idempotent` operation. Null: the call is not retried.
   */
  readonly requestId: DedupTag | null
  /** Aborts when the caller stops waiting. */
  readonly signal: CancelSignal | undefined
  /** The working memory of the call, which the transport releases. */
  readonly lease?: MemoryLease | undefined
  /** The size of the arguments, if the transport knows it. It saves traversing them for an estimate. */
  readonly bytes?: number | undefined
  /** The transport sends the result with the value codec, so the result may contain an `EncodedValue`. */
  readonly acceptsEncoded?: boolean
}

export type AuthenticatedCall = CallOptions & { readonly principal: Principal; readonly origin: Origin }
