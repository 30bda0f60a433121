/** A call of a key pipeline (key-pipeline.ts), and what the pipeline knows of its attempts. */

import type { ByteString } from '../../base/bytes.ts'
import type { CancelSignal } from '../../base/cancellation.ts'
import type { RequestId } from '../../client/request-ids.ts'
import type { EncodedCall } from './call-frames.ts'

export type KeyRequest = {
  readonly name: string
  /** The arguments of a Redis command, or an encoded HOLDFAST.CALL operation. */
  readonly message: readonly ByteString[] | EncodedCall
  readonly bytes: number
  readonly retry: 'read' | 'once' | 'unsafe'
  /** Set for a read that is cheap enough to join the ordered session, which then records its reply. */
  readonly isCheap: boolean
  /** Set for a frame with rows. It passes through a commit queue, so the connection does not order it among other calls. */
  readonly isQueued?: boolean | undefined
  /** Equal for the frames that a handle has divided by Raft group. Only those may be in flight together. */
  readonly division?: object | undefined
  /** While this returns true, the call outlives its deadline. */
  readonly keepsWaiting?: (() => boolean) | undefined
  /** Drops the call if it has never been sent. */
  readonly signal?: CancelSignal | undefined
}

export type Entry = {
  request: KeyRequest
  readonly resolve: (result: unknown) => void
  readonly reject: (error: Error) => void
  /** The value of `#ticks` when the call started. */
  readonly startedTick: number
  id: RequestId | null
  mayHaveExecuted: boolean
  /** The call has replaced a request ID that the node refused as expired. */
  isRedated: boolean
  /** How long the call stays on a node whatever the probes show. It grows each time that the call leaves one. */
  stayMs: number
  failure: Error | undefined
}

/**
 * Rejects a call whose signal has aborted, and returns whether it did. A call that has a request ID or may have been
 * executed is kept, because it has a place in the call order.
 */
export function dropIfAborted({ request: { signal }, id, mayHaveExecuted, reject }: Entry): boolean {
  if (signal?.aborted !== true || id !== null || mayHaveExecuted) return false
  reject(signal.reason as Error)
  return true
}

/** Whether two calls may be in flight together. A frame can be overtaken, and the session would then refuse it. */
export function isBeside({ request }: Entry, { request: other }: Entry): boolean {
  if (request.isQueued !== true && other.isQueued !== true) return true
  return (
    request.isQueued === other.isQueued &&
    request.division !== undefined &&
    request.division === other.division
  )
}

export function isPlainRead({ request, id }: Entry): boolean {
  return request.retry === 'read' && id === null
}

export function isRecordedRead({ request, id }: Entry): boolean {
  return request.retry === 'read' && id !== null
}
