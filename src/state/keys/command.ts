/** The commands of the key-value state machine: the payload of a data group's log entries. */

import type { ByteString } from '../../base/bytes.ts'
import type { Done, MachineEvent } from '../../base/machine.ts'
import type { OutboxCommand, OutboxPart } from './outbox/outbox-command.ts'
import type { Reply } from './reply.ts'
import type { RecoverGroup } from './slots/recover-group.ts'
import type { SlotCommand } from './slots/slot-command.ts'

export type KvCommand =
  | ClientCommand
  | TransactionCommand
  | ShardCommand
  | MaintenanceCommand
  | SlotCommand
  | OutboxCommand
  | RequireVersion
  | RecoverGroup

/** Changes nothing, but makes the leader raise the group to `version` first. Replies with the group's version. */
export type RequireVersion = { readonly kind: 'requireVersion'; readonly version: number }

export type ClientCommand = {
  readonly kind: 'client'
  /** `args[0]` is the lower-case name; the other arguments are as the client sent them. The arity was checked. */
  readonly args: readonly ByteString[]
  /** Absent: 0. */
  readonly database?: number
  readonly session: DedupTag | null
  /** The gateway's value size limit (value-limit.ts). */
  readonly maxValueBytes?: number
  readonly caller?: ScriptCaller
}

/**
 * The user whose ACL rules restrict the scripts in a command. The gateway sends it to the leader, which logs only the
 * effects of the scripts. Absent: no restriction.
 */
export type ScriptCaller = {
  readonly user: string
  /** `host:port` of the client. */
  readonly address: string
  readonly rules: readonly ByteString[]
}

/** MULTI … EXEC: runs all of `commands`, or none if a watched key changed. The reply is that of EXEC. */
export type TransactionCommand = {
  readonly kind: 'transaction'
  readonly watches: readonly WatchedKey[]
  /** Each element has the form of a client command's `args`. `commands` and `watches` are never both empty. */
  readonly commands: readonly (readonly ByteString[])[]
  /** The database of each command. Absent: all use database 0. */
  readonly databases?: readonly number[]
  readonly session: DedupTag | null
  /** The gateway's value size limit (value-limit.ts). */
  readonly maxValueBytes?: number
  /** Present if `commands` are the effects of a script, or of a transaction that contains one. */
  readonly script?: ScriptResult
  readonly caller?: ScriptCaller
  readonly atomic?: AtomicPart
}

/**
 * Makes a transaction an atomic commit (execute-atomic.ts): it also changes shards, any failure discards all of it, and its
 * reply is an `AtomicOutcome`. It contains no script, and may be empty.
 */
export type AtomicPart = {
  /** The slot of the session. */
  readonly slot: number
  /** At most one for each shard. */
  readonly shards: readonly ShardStep[]
  /**
   * Set if the gateway retries with a new plan under the same session tag when a shard refuses the commit. The session then
   * does not store the refusal.
   */
  readonly reusesTag: boolean
  readonly outbox?: OutboxPart
  /** Further slots whose sessions record a frame of commits, so that an ordered session orders it among the writes to each. */
  readonly orderedSlots?: readonly number[]
}

export type AtomicCommand = TransactionCommand & { readonly atomic: AtomicPart }
export type ShardStep = Pick<ShardCommand, 'shard' | 'args'>

/**
 * `reply` replaces the commands' replies. `slot` is the slot of the deduplication session, derived from the script's
 * declared keys.
 */
export type ScriptResult = { readonly slot: number; readonly reply: Reply; readonly outcome?: ScriptOutcome }

/**
 * The result of applying the transaction, as the leader computed it while it ran the script. It is not encoded, so only
 * that leader has it. `counter` is the version counter of the state that the script ran on.
 */
export type ScriptOutcome = Pick<Done<Reply>, 'writes' | 'clearsData'> & {
  readonly counter: ByteString | null
  readonly events: readonly MachineEvent[]
}

/** A command for the shard executor (base/shard.ts), which also produces the reply. */
export type ShardCommand = {
  readonly kind: 'shard'
  readonly shard: ByteString
  readonly args: readonly ByteString[]
  readonly session: DedupTag | null
}

/** A key and the revision that `holdfast.revisions` or `holdfast.watch` returned for it. */
export type WatchedKey = { readonly key: ByteString; readonly revision: number; readonly database?: number }

/**
 * Exactly-once execution of retries (Raft §8). A gateway tags a command that it may send twice. The state
 * machine keeps the reply until `lowestUnacknowledged` passes `sequence`, and returns it for a duplicate.
 */
export type DedupTag = {
  /** 16 random bytes. The gateway generates a new id at least every 12 h. */
  readonly id: ByteString
  /**
   * The gateway's time when it generated the id. The state machine refuses to open a session so old that an
   * earlier record of it could have expired, so an expired session never executes again.
   */
  readonly startedMs: number
  /** Starts at 1 in each session and increases by one. */
  readonly sequence: number
  /** The gateway has received the replies to all lower sequence numbers, so those stored replies may be deleted. */
  readonly lowestUnacknowledged: number
}

/**
 * Proposed by the leader, never by clients. Each processes about `limit` records and replies with the amount
 * of work that it found. As a query it changes nothing and replies with the number of items that are due by
 * the reader's clock, at most `limit`; 0 means that there is nothing to propose.
 */
export type MaintenanceCommand =
  /** Only advances logical time, through the entry's timestamp. Replies 0. */
  | { readonly kind: 'advanceTime' }
  /** Deletes expired keys, oldest first. Replies with their number. */
  | { readonly kind: 'expireDue'; readonly limit: number }
  /** Deletes the members of deleted or replaced aggregates. Replies with the number of records. */
  | { readonly kind: 'collectGarbage'; readonly limit: number }
  /** Deletes idle sessions and replies with their number. Sessions are deleted whole, so one may exceed `limit`. */
  | { readonly kind: 'expireSessions'; readonly limit: number }
  /** Deletes the records of slots that moved to another group. Replies with their number, or `limit` if more may remain. */
  | { readonly kind: 'clearSlots'; readonly limit: number }
