/**
 * A frame is the unit that a gateway hands to a commit queue: the row writes of one request in one Raft group, after the gateway
 * has authorized and routed them. It is plain data, because the queue may be on another node.
 */

import type { ByteString } from '../../../base/bytes.ts'
import type { DedupTag, WatchedKey } from '../../../state/keys/command.ts'
import type { Appended, Lane } from '../../../state/keys/outbox/outbox-command.ts'
import type { ErrorReply, Reply } from '../../../state/keys/reply.ts'
import type { AtomicOutcome } from '../../../state/keys/transactions/atomic-outcome.ts'
import { constraintsOf } from '../../../state/tables/catalog/constraints.ts'
import { type Table, type Tables, tableWithId } from '../../../state/tables/catalog/tables.ts'
import type { HybridTime } from '../../../state/tables/common/hybrid-time.ts'
import type { Member, MemberOutcome } from '../../../state/tables/executor/execute-round.ts'
import type { KeyNeeds } from '../../../state/tables/executor/procedure-calls.ts'
import type { KeyRange } from '../../../state/tables/shard/given-keys.ts'
import type { RequestTag } from '../../../state/tables/shard/request-receipts.ts'
import { parseShardId } from '../../../state/tables/shard/shard-records.ts'

/** A command that goes through the outbox. `position` is its index in the request. */
export type Deferred = { readonly command: KeyCommand; readonly position: number; readonly bucket: number }
export type CheckedJob = Deferred & Lane & { readonly checkedAt: number; readonly error: ErrorReply | null }

/** What all attempts of a request have in common. */
export type Sending = {
  /** An attempt without a known outcome may have been applied, or may still be. No later error is then definite. */
  mayHaveApplied: boolean
}

/** A shard that the members of a frame use. Their operations name it by its position in the frame. */
export type FrameShard = {
  readonly shard: ByteString
  /** The `planRevisionOf` the table for which the operations were planned. */
  readonly revision: string
  /** What the members depend on: stored rows, or only that no row has a field which the plan does not know. */
  readonly reads: 'rows' | 'schema' | null
  /** A member may look up parents here. */
  readonly isParent: boolean
  /** The caller may write the table, so a starving transaction may delay its other writers. */
  readonly mayHold: boolean
  /** The keys that the caller chose, and those that the gateway generated. The shard checks that they never collide. */
  readonly givenKeys: readonly KeyRange[]
  readonly generatedKeys: readonly KeyRange[]
  /** The tags under which the shard records the outcome for a retry. */
  readonly receipts: readonly RequestTag[]
}

/** `positions` has the position in the request of each statement, if some are left out. */
export type FrameMember = Member & { readonly positions?: readonly number[] }

/** A key command of the member at position `member`. */
export type KeyCommand = {
  readonly args: readonly ByteString[]
  readonly database: number
  readonly member: number
}

/** The part of a frame that concerns keys. The group records the outcome of such a frame in the session of `tag`. */
export type FrameKeys = {
  /** The slots of all checks and commands, also of those that are left out because their member has failed. */
  readonly slots: readonly number[]
  readonly checks: readonly (readonly [member: number, check: WatchedKey])[]
  readonly commands: readonly KeyCommand[]
  /** The commands that go through the outbox of a bucket. */
  readonly jobs: readonly CheckedJob[]
  readonly tag: DedupTag | null
}

export type Frame = {
  /**
   * - `write`: one statement, or its part in one Raft group. Each shard records its own effect, because a retry may find the shards
   *   in other groups.
   * - `unordered`: single writes and transactions of one handle. The first shard records all their outcomes.
   * - `ordered`: as `unordered`, for atomic commits, which take effect in call order.
   * - `calls`: procedure calls of one handle, as the `batch` of a single member. It has receipts and no session, even with keys.
   */
  readonly kind: 'write' | 'unordered' | 'ordered' | 'calls'
  readonly catalogVersion: number
  readonly shards: readonly FrameShard[]
  readonly members: readonly FrameMember[]
  readonly keys: FrameKeys | null
  /** The size of the values that the members carry. */
  readonly bytes: number
  /** Makes each shard report the sequence of the frame's first batch, as its result. */
  readonly returnsSequence?: boolean | undefined
}

/** What a shard has recorded of a frame. */
export type Receipt = { readonly time: HybridTime; readonly result: number; readonly note: ByteString }

/** The replies of the frame's key commands, and the outbox messages of its jobs. */
export type KeyResults = {
  readonly replies: readonly Reply[]
  readonly appended?: readonly Appended[] | undefined
}

export type FrameReply =
  /** `receipts` has an item for each shard of the frame, or null if the command had no step there. */
  | (KeyResults & {
      readonly kind: 'applied'
      readonly outcomes: readonly MemberOutcome[]
      readonly receipts: readonly (Receipt | null)[]
      /** The number of commands that a shard had refused before. */
      readonly refusals: number
    })
  /** An earlier attempt of the request was applied in the shards that have a receipt. This one has written nothing. */
  | (KeyResults & { readonly kind: 'repeated'; readonly receipts: readonly (Receipt | null)[] })
  /** A check or a command has failed, or the group has refused the keys. */
  | {
      readonly kind: 'keysFailed'
      readonly failure:
        | Extract<AtomicOutcome, { readonly kind: 'checksFailed' | 'commandFailed' }>
        | ErrorReply
    }
  /** The gateway must read the catalog and plan the frame, perhaps again. With `staleLease`, a job was checked before the fence of its lane. */
  | {
      readonly kind: 'outdated' | 'staleLease'
      readonly needs?: KeyNeeds
      /** The slots of queues that have not answered the check of a procedure's jobs in time. */
      readonly slowSlots?: readonly number[]
    }
  /** A rebuild or a restore has frozen a shard. */
  | { readonly kind: 'frozen' }
  /** The frame cannot run as one unit, for example because its shards are in several Raft groups. */
  | { readonly kind: 'split' }

/**
 * Differs between two versions of a table if the operations that were planned for one do not fit the other. That includes a
 * release: a lookup in a released table returns only keys, so an update would erase the other fields.
 */
export function planRevisionOf(table: Table): string {
  const { schema, nextFieldId, loaded } = table
  return `${schema.revision ?? 0} ${nextFieldId} ${constraintsOf(table).revision} ${loaded !== null}`
}

/** Whether all tables of the frame still exist, in the versions for which it was planned. */
export function isPlannedFor(catalog: Tables, { shards }: Frame): boolean {
  return shards.every(({ shard, revision }) => {
    const table = tableWithId(catalog, parseShardId(shard).collection)
    return table !== null && planRevisionOf(table) === revision
  })
}

/** Whether the member's rows and commands belong in the log entry. */
export function hasSucceeded({ goal }: Pick<Member, 'goal'>, outcome: MemberOutcome | undefined): boolean {
  return goal === 'write' && outcome?.kind === 'done'
}
