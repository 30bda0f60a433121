/** Lets a node suspend the writes of all its groups for a reason that Raft does not know, such as a lease in an object store. */
import type { GroupId } from '../../base/ids.ts'
import type { Failure, Responder } from './outcome.ts'

export interface WriteGate {
  /** Why the command may not enter the log now, or null. */
  writeRefusal(command: unknown): Failure | null
  /** Why the group's state may no longer be the newest, or null. */
  readRefusal(group: GroupId): Failure | null
  /** Passes the reply of an applied command to its responder. It may delay the reply, or fail the command as `unknown`. */
  acknowledge<Reply>(command: unknown, responder: Responder<Reply>, reply: Reply): void
}
