/** The calls of procedures and their answers. They are plain data, which a handle, the gateway, the leader and the views pass on. */

import type { ByteString } from '../../../base/bytes.ts'
import type { Task } from '../common/task.ts'
import type { Draft } from './draft.ts'

/** A job whose handler makes the call. The procedure may complete it. */
export type LeasedJob = readonly [queue: string, id: string, token: number]

export type ProcedureCall = {
  readonly name: string
  /** Encoded (value-codec.ts). Only the views' thread decodes it. */
  readonly argument: ByteString
  /** The value of the shard key, for a procedure on sharded tables. */
  readonly tenant?: string | undefined
  readonly jobs?: readonly LeasedJob[] | undefined
}

/** What the caller learns of an error. Only a `HoldfastError` has `hint` and `fields`. */
export type CallError = {
  readonly name: string
  readonly message: string
  readonly code?: string | number | undefined
  readonly hint?: string | undefined
  readonly fields?: readonly string[] | undefined
}

/**
 * Usually the encoded result, which is empty for `undefined`. `completed` has the positions of the call's `jobs` that it has
 * completed, or with an `error` would have completed.
 */
export type CallAnswer =
  | ByteString
  | {
      readonly error?: CallError
      readonly result?: ByteString
      readonly completed?: readonly number[] | undefined
    }

/** What the gateway has authorized for the calls of one procedure. */
export type ProcedureGrant = {
  readonly name: string
  /** The ID of each declared table, by the name under which the procedure knows it. */
  readonly tables: readonly (readonly [name: string, id: number])[]
  readonly queues: readonly string[]
}

/** The calls of one frame. They run in this order, and each succeeds or fails on its own. */
export type CallBatch = {
  readonly calls: readonly ProcedureCall[]
  readonly grants: readonly ProcedureGrant[]
  /** The keys that the calls may generate. Only the gateway can allocate them, so it estimates their number. */
  readonly newKeys: readonly (readonly [table: number, first: number, count: number])[]
  /** Seeds the samples of queries. */
  readonly seed: number
  /** The Redis database of the queues. */
  readonly database: number
  /** See `checkJobs`. */
  readonly readsFences: boolean
  /** The longest time for which the round may wait for that check. */
  readonly checkMsMax: number
}

/** What the gateway must prepare for the next frame. A call that has lacked it has no answer. */
export type KeyNeeds = {
  /** The most keys that one call of a procedure has generated in a table, or has asked for. */
  readonly generated: readonly (readonly [procedure: string, table: number, count: number])[]
  /** Keys that a call has chosen, and that the catalog must cover first (auto-ids.ts). */
  readonly undeclared?: readonly [table: number, keys: readonly number[]] | undefined
}

export type BatchOutcome = {
  /** The answers of the first calls. The others have had no effect, and must be sent again. */
  readonly answers: readonly CallAnswer[]
  /** The time and the examined rows of each answered call. */
  readonly costs: readonly (readonly [workMs: number, rowsExamined: number])[]
  /** The job commands of the calls that have succeeded. `call` is a position in the batch. */
  readonly commands: readonly (readonly [call: number, args: readonly ByteString[]])[]
  /** The keys that those calls have chosen in tables with generated keys. `draft` is a position among the shards of the frame. */
  readonly givenKeys: readonly (readonly [draft: number, keys: readonly number[]])[]
  readonly needs: KeyNeeds
}

/** Runs the calls on empty drafts, and leaves in them the rows of those that have succeeded. */
export type RunBatch = (batch: CallBatch, drafts: readonly Draft[]) => Task<BatchOutcome>
