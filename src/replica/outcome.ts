/** The outcomes of a proposal or a read. */
import type { StorageError } from '../base/errors/errors.ts'
import type { ReplicaId } from '../base/ids.ts'

export type Failure =
  /** Not executed. The caller can retry at the leader, if one is known. */
  | { readonly kind: 'notLeader'; readonly leader: ReplicaId | null }
  /** Another leader's entry replaced it in the log. It was not executed and never will be. */
  | { readonly kind: 'notCommitted' }
  /** It may have been executed, or may still be. A retry is safe only within a session. */
  | { readonly kind: 'unknown' }
  /** The queue is full. Not executed. */
  | { readonly kind: 'overloaded' }
  /** The replica can no longer apply or log. Not executed, unless it was already logged. */
  | {
      readonly kind: 'unhealthy'
      readonly reason: string
      readonly error?: StorageError
      /** On a full disk: true if no retry would help, false if one soon will. Absent: only another leader may accept it. */
      readonly isFinal?: boolean
    }

/** Either `reply` or `fail` is called, exactly once, and never inside the call that receives the responder. */
export interface Responder<Reply> {
  /** May be called first, to signal that a long read has started and will run to completion. */
  begun?(): void
  reply(reply: Reply): void
  fail(failure: Failure): void
}
