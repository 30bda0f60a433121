/**
 * The contract of a replicated state machine whose data is on disk.
 *
 * A machine is pure and synchronous: it reads through a `MachineView`, and either finishes, with
 * the records it writes and a reply, or says what it needs that is not in memory. The replica
 * fetches that asynchronously and executes the same command again (prefetch and commit, after
 * TigerBeetle). So `execute` may run several times for one log entry and must have no effect of
 * its own: same view, command and context give the same outcome, on every replica, for ever.
 *
 * Keys live in one of two spaces. Keys that begin with `META_PREFIX` are the machine's own
 * bookkeeping; all others are data. `clearsData` removes every data record at once, at no cost
 * per record; bookkeeping stays.
 */
import type { ByteReader } from './byte-reader.ts'
import type { ByteWriter } from './byte-writer.ts'
import type { ByteString } from './bytes.ts'

export const META_PREFIX = '\x00'
/** The partition under which bookkeeping is hashed; data records use their slot, 0–16,383. */
export const META_PARTITION = 16_384
export const PARTITION_COUNT = 16_385

/** Longest key of a record. */
export const RECORD_KEY_BYTES_MAX = 1024 * 1024
/** Keys and values that one command may write: it takes effect at once, and what it takes to store them is several times that. */
export const COMMAND_WRITE_BYTES_MAX = 128 * 1024 * 1024
/** Values that one command may read at once, since all of them are in memory then: as much as it may write, and what that replaces. */
export const COMMAND_READ_BYTES_MAX: number = 2 * COMMAND_WRITE_BYTES_MAX

/** Rounds of fetch-and-execute that one command, or one step of it, may take. More is a bug in the machine. */
export const NEED_ROUNDS_MAX = 20_000

/** Ascending keys in [from, to), at most `limit` of them; both bounds in the same space. */
export type KeyRange = {
  readonly from: ByteString
  readonly to: ByteString
  readonly limit: number
  /** Set where all its records are of one partition: the host may remember such a range. */
  readonly partition?: number
  /** Of keys and values. Absent: any number. */
  readonly bytesMax?: number
}
export type KeyValue = { readonly key: ByteString; readonly value: ByteString }
/** `isCut`: it ends with the record with which there are more than `bytesMax` bytes, and more records may follow. */
export type RangePart = {
  readonly records: readonly KeyValue[]
  readonly bytes: number
  readonly isCut: boolean
}

/** What a host answers that has these records of the range, or more than it asks for: the same on every replica. */
export function partOf(records: readonly KeyValue[], { limit, bytesMax }: KeyRange): RangePart {
  let bytes = 0
  const end = Math.min(limit, records.length)
  for (let at = 0; at < end; at++) {
    const { key, value } = records[at] as KeyValue
    bytes += key.length + value.length
    if (bytesMax !== undefined && bytes > bytesMax && at + 1 < limit)
      return { records: records.slice(0, at + 1), bytes, isCut: true }
  }
  return { records: end === records.length ? records : records.slice(0, end), bytes, isCut: false }
}

export interface MachineView {
  /** The value; null when the key is absent; undefined when that isn't known in memory (`need` it). */
  get(key: ByteString): ByteString | null | undefined
  /**
   * The hashes of the partitions in [from, to), 8 bytes each, by which replicas compare their state (base/hash64.ts).
   * Only while an entry is applied.
   */
  hashes?(from: number, to: number): ByteString
  /**
   * The first `limit` records of the range, fewer where they are large; undefined when that isn't known in memory. Once it was
   * needed, it is answered by exactly these bounds and limits only.
   */
  range(range: KeyRange): RangePart | undefined
}

/** `value: null` deletes. `partition` is the record's slot, or META_PARTITION. */
export type Write = {
  readonly partition: number
  readonly key: ByteString
  readonly value: ByteString | null
  /**
   * What this write replaces, where the machine knows: from a range that it has read, or because the key was never used.
   * Undefined: the host looks it up, if it must on the disk, before the command takes effect.
   */
  readonly before?: ByteString | null | undefined
}

/** The host may fetch a part of it, at least the first: the machine then asks for the rest. */
export type Need = {
  readonly kind: 'need'
  readonly keys: readonly ByteString[]
  readonly ranges: readonly KeyRange[]
}
export type Done<Reply> = {
  readonly kind: 'done'
  readonly reply: Reply
  /** In order; a later write to a key replaces an earlier one. */
  readonly writes: readonly Write[]
  /** All data records vanish BEFORE `writes` take effect. */
  readonly clearsData: boolean
  /** From the next command on. Absent: as it was. */
  readonly scope?: ByteString
  /** Logical time is at least this from the next command on. */
  readonly timeMs?: number
  /** What the command announces to clients. Events are not stored and decide nothing. */
  readonly events?: readonly MachineEvent[]
}
/**
 * A resumable execution. It yields null between two steps, where the host may run other work, and a `Need` after a cache
 * miss, which the host fetches before it resumes. The state must not change meanwhile.
 */
export type Steps<Result> = Generator<Need | null, Result, void>
/** A change to a key, or a published message. */
export type MachineEvent =
  | {
      readonly kind: 'key'
      /** A class letter of Redis' `notify-keyspace-events`. */
      readonly eventClass: string
      readonly name: string
      readonly database: number
      readonly key: ByteString
    }
  | {
      readonly kind: 'message'
      readonly isSharded: boolean
      readonly channel: ByteString
      readonly payload: ByteString
    }
/**
 * Only from `query`: the answer depends on whether logical time has reached `timeMs`, and the
 * reader's clock says that it should have. The leader advances time through the log and asks again.
 */
export type NeedTime = { readonly kind: 'needTime'; readonly timeMs: number }
/** `value: null`: there is no such record. */
export type Found = { readonly key: ByteString; readonly value: ByteString | null }
/** What a walk reads: all records of a range, ascending; each of some keys, in their order; nothing. */
export type WalkSource =
  | { readonly kind: 'range'; readonly from: ByteString; readonly to: ByteString }
  | { readonly kind: 'keys'; readonly keys: Iterator<ByteString> }
  | { readonly kind: 'nothing' }
/**
 * Only from `query`: the answer takes more work than one turn of the host should. The host freezes the
 * state, asks the same query of it once more, and then calls what that one returned bit by bit, with
 * other work in between. So the pages are of one moment, however long it takes.
 */
export type Walk<Reply> = {
  readonly kind: 'walk'
  readonly source: WalkSource
  /** Shown page by page. Null: go on. */
  readonly take: (page: readonly Found[]) => NeedTime | null
  /** After the last page. Undefined: there is more to do, call it again. */
  readonly finish: () => Reply | undefined
}

export type Context = {
  /** The group's logical time: stamped by the leader, carried in the log, never running backwards. */
  readonly timeMs: number
  /** Drawn by the leader; all randomness of the command derives from it. Unsigned, 32 bits. */
  readonly seed: number
  /** The version every replica has agreed to run (raised by a log entry only). */
  readonly machineVersion: number
  /**
   * What the machine itself last said it has to know for every command, in its own words: which part of the data is
   * this group's, say. Empty until it says something.
   */
  readonly scope: ByteString
  /** Whether the outcome should list its `events`. Local to a replica, so it must affect nothing else. */
  readonly wantsEvents?: boolean
}
export type QueryContext = Context & {
  /** The reader's own clock: only ever a reason to ask for `needTime`, never an answer. */
  readonly clockMs: number
}

export interface Machine<Command, Reply> {
  /** The newest version this build can run. */
  readonly version: number
  /** The oldest version that can apply the command. Absent: 1 for every command. */
  minimumVersion?(this: void, command: Command): number
  /** The partition of a record's key: what `Write.partition` says for it. For verifying whole states. */
  partitionOf(key: ByteString): number
  /** Appends the command in its log form; `decode` reads back an equal command and nothing beyond it. */
  encode(command: Command, writer: ByteWriter): void
  decode(reader: ByteReader): Command
  execute(view: MachineView, command: Command, context: Context): Done<Reply> | Need
  /** For a command that may take long: the outcome of `execute`, in steps. Null for any other command. */
  executeInSteps?(view: MachineView, command: Command, context: Context): Steps<Done<Reply>> | null
  /** Whether watchers of the state may hear of the command's writes in several batches. Such a command sets no scope or time. */
  hasDivisibleWrites?(command: Command): boolean
  query(
    view: MachineView,
    command: Command,
    context: QueryContext,
  ): Done<Reply> | Need | NeedTime | Walk<Reply>
}
