/** The outcomes of a proposal or a read. */
import type { StorageError } from '../../base/errors/errors.ts'
import type { ReplicaId } from '../../base/ids.ts'

export type Failure =
  /** The command was not executed. The caller can retry at the leader, if one is known. */
  | { readonly kind: 'notLeader'; readonly leader: ReplicaId | null }
  /** Another leader's entry replaced the command in the log. The command was not executed and never will be. */
  | { readonly kind: 'notCommitted' }
  /** The command may have been executed, or may still be. A retry is safe only within a session that deduplicates writes. */
  | { readonly kind: 'unknown' }
  /** The queue is full. Not executed. */
  | { readonly kind: 'overloaded' }
  /** The replica can no longer apply entries or write its log. The command was not executed, unless it was already logged. */
  | {
      readonly kind: 'unhealthy'
      readonly reason: string
      readonly error?: StorageError
      /**
       * Set for disk space errors: true if no retry would help, false if a retry will soon succeed. If it is absent, only
       * another leader may accept the command.
       */
      readonly isFinal?: boolean
    }

/** Either `reply` or `fail` is called, exactly once, and never inside the call that receives the responder. */
export interface Responder<Reply> {
  /** Reads with the same lane execute in arrival order (read/read-lanes.ts). */
  readonly readLane?: number | undefined
  /** May be called first, to signal that a long read has started and will run to completion. */
  begun?(): void
  reply(reply: Reply): void
  fail(failure: Failure): void
}
