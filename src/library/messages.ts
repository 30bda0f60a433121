/** The messages between the application's thread and the worker thread that runs the node. */
import type { LogEntry } from '../api/api.ts'
import type { ErrorFields } from '../api/holdfast-error.ts'
import type { ByteString } from '../base/bytes.ts'

/**
 * A call to the node. The special operation `cancel` ends the wait, subscription or abortable call with that ID, and
 * has no result.
 */
export type ToWorker = {
  readonly id: number
  readonly operation: string
  readonly args: readonly unknown[]
  readonly isAbortable?: true
}

export type FromWorker =
  | { readonly kind: 'result'; readonly id: number; readonly value: unknown }
  | { readonly kind: 'error'; readonly id: number; readonly error: ErrorFields }
  /** A message for the subscription that the call `id` started. */
  | {
      readonly kind: 'message'
      readonly id: number
      readonly channel: ByteString
      readonly payload: ByteString
    }
  | { readonly kind: 'log'; readonly entry: LogEntry }
  /** The application answers with the operation `acknowledge` once it has received all earlier results, and collected its garbage if asked. */
  | { readonly kind: 'barrier'; readonly id: number; readonly shouldCollect: boolean }
  /** The node cannot continue. */
  | { readonly kind: 'failed'; readonly error: ErrorFields }
