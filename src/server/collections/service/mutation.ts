/** The form in which single writes, commits and transactions plan a change to rows. */
import { Buffer } from 'node:buffer'
import { type ByteString, bytesToUtf8, utf8ToBytes } from '../../../base/bytes.ts'
import { fromWideJson, toWideJson } from '../../../base/wide-json.ts'
import type { Collection } from '../../../collections/catalog/collections.ts'
import type { Rows } from '../../../collections/column.ts'
import type { HybridTime } from '../../../collections/hybrid-time.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { encodeRows, rowsBytes } from '../../../collections/rows-codec.ts'
import type { RequestTag } from '../../../collections/shard/request-receipts.ts'
import type { ShardValues } from '../../../collections/sharding.ts'
import type { ShardChange } from '../collection-writer.ts'
import type { Footprint } from '../conflict-loop.ts'
import type { Call } from './call.ts'
import type { RequestContent } from './request-tags.ts'
import type { KeyRead, ShardDraft } from './shard-draft.ts'

/** A receipt keeps returned rows up to this size. */
const RECEIPT_ROWS_BYTES_MAX = 1024 * 1024

/** What a change has done in one shard. The receipt of the request keeps it for retries. */
export type Effect = {
  /** The first generated key, or else the number of rows. */
  readonly result: number
  /** The positions in the request of the rows that were not inserted. */
  readonly skipped?: readonly number[]
  /** The updated or deleted rows, if the caller wants them. */
  readonly rows?: Rows
}

/** `assigned`: the fields that get new values, if not all. */
export type ShardPlan = {
  readonly change: ShardChange
  readonly effect: Effect
  readonly assigned?: readonly number[]
}

export type Changed = {
  /** Null if rows were deleted without a view to count them. */
  readonly count: number | null
  /** The inserted rows in the order of the request, or the rows of the effects in the order of their keys. */
  readonly rows: Rows | null
  readonly skipped?: readonly number[]
}

export type Mutation = {
  /** What the request tag covers. With `infersTag`, a repetition would change the result, so it is detected without a request ID too. */
  readonly content: RequestContent
  readonly infersTag?: boolean
  /** The same in every attempt. */
  readonly shards: readonly number[]
  readonly shardValues: ShardValues
  /** Null if the plan reads no rows. */
  readonly footprint: Footprint | null
  /** The keys that the caller has chosen, and that could also be generated. */
  readonly givenKeys?: readonly number[]
  /** Set if the keys are generated, and choose among several shards. `planFrom` is `plan` with the given first key. */
  readonly generated?: {
    readonly firstKey: () => Promise<number>
    readonly planFrom: (first: number) => Mutation['plan']
  }
  /** As a single write, it also conflicts with a row that starts to match its filter. */
  readonly preventsPhantoms?: boolean
  readonly updatesOneRow?: boolean
  /** What the plan will read by key, so that a commit can prefetch it. */
  readonly keyRead?: () => KeyRead | null
  readonly returnsSequence?: boolean
  /** Reads through the draft, and stages nothing. */
  plan(draft: ShardDraft): Promise<ShardPlan>
  /** `effects` are in the order of `shards`. */
  summarize(effects: readonly Effect[]): Changed | Promise<Changed>
}

/** A single write, and its outcome in one shard. */
export type Write = {
  readonly call: Call
  readonly collection: Collection
  readonly mutation: Mutation
  readonly tag: RequestTag | null
}
export type Applied = Effect & { readonly time: HybridTime }

/** Validates a request against a collection. It has no side effect, and throws only for an invalid request. */
export type Planner = (call: Call, collection: Collection) => Mutation

/**
 * An error that depends on the stored rows. An earlier attempt of the same request or a concurrent write may have caused it, so
 * it is reported only after the shard has confirmed the reads and recorded it under the request's ID.
 */
export class Rejection extends RequestError {
  /** The fields of a violated unique constraint. */
  readonly fields: readonly string[] | undefined

  constructor(kind: RequestError['kind'], message: string, fields?: readonly string[]) {
    super(kind, message)
    this.fields = fields
  }

  toJSON(): Pick<Rejection, 'kind' | 'message' | 'fields'> {
    return { kind: this.kind, message: this.message, fields: this.fields }
  }
}

export function noteOf({ skipped, rows }: Effect): object | null {
  if (skipped !== undefined) return { skipped }
  if (rows === undefined || rowsBytes(rows) > RECEIPT_ROWS_BYTES_MAX) return null
  return { rows: Buffer.from(encodeRows(rows)).toString('base64') }
}

export function formatNote(note: object): ByteString {
  return utf8ToBytes(toWideJson(note))
}

/** Throws the `rejection` of the note, if it has one. */
export function parseNote<Note>(text: ByteString = ''): Partial<Note> {
  if (text === '') return {}
  const note = fromWideJson(bytesToUtf8(text)) as Partial<Note> & { readonly rejection?: Rejection }
  if (note.rejection !== undefined)
    throw new Rejection(note.rejection.kind, note.rejection.message, note.rejection.fields)
  return note
}

/** For `catch`: makes a rejection a value, and rethrows any other error. */
export function asRejection(error: unknown): Rejection {
  if (error instanceof Rejection) return error
  throw error
}

export function shardNumbers({ shardCount }: Collection): readonly number[] {
  const numbers: number[] = []
  while (numbers.length < shardCount) numbers.push(numbers.length)
  return numbers
}
