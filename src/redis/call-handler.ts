/** The interface between the Redis gateway and the library's operations, which are in `api`. */

import type { ByteString } from '../base/bytes.ts'
import type { CancelSignal } from '../base/cancellation.ts'
import type { StorageError } from '../base/errors/errors.ts'
import type { MemoryLease } from '../base/memory-lease.ts'
import type { Origin, Principal } from '../state/auth/access.ts'
import type { ErrorReply, Reply } from '../state/keys/reply.ts'
import type { BlockingRequest } from './blocking-request.ts'
import type { ParsedCall } from './commands/holdfast-call.ts'
import type { DataRequest, ReservePosition } from './data-request.ts'

/**
 * Calls `respond` exactly once with the encoded outcome, perhaps before it returns. With a `refusal`, the arguments of the call did
 * not fit into memory and were discarded.
 */
export type CallHandler = (
  call: ParsedCall,
  signal: CancelSignal,
  lease: MemoryLease,
  refusal: StorageError | null,
  respond: (outcome: ByteString) => void,
) => void

export type CallHandlerFactory = (caller: {
  readonly principal: Principal
  readonly origin: Origin
  readonly keys: KeySession
  readonly wallMs: () => number
}) => CallHandler

/** The interface through which an operation executes Redis commands. */
export type KeySession = {
  /** The caller's Redis database. */
  readonly database: number
  /**
   * Authorizes commands that an operation sends without using `execute`. Returns the denial, or null if the caller may send
   * them.
   */
  refusalOf(request: DataRequest): ErrorReply | null
  /**
   * Executes a request in the caller's Redis database, after the caller's earlier requests. A denial is an error reply.
   * To deduplicate the request, set its `tag` to the request ID; one ID covers one request.
   */
  execute(request: DataRequest): Promise<Reply>
  /** Absent if the session only reads. */
  readonly reserve?: ReservePosition | undefined
  /**
   * Waits until a blocking command may find data, without consuming any. Resolves with the arguments for the next attempt,
   * with an error, or with null if the wait was interrupted.
   */
  awaitData(request: BlockingRequest, signal: CancelSignal | undefined): Promise<Reply>
}
