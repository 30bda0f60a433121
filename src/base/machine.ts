/**
 * The contract of a replicated state machine whose data is on disk.
 *
 * A machine is pure and synchronous. It reads through a `MachineView`, and returns either its writes and a
 * reply, or the records that it needs and that are not in memory. The replica fetches those asynchronously
 * and executes the command again (prefetch and commit, as in TigerBeetle). `execute` may therefore run
 * several times for one log entry and must have no side effects. The same view, command and context must
 * always give the same outcome on every replica.
 *
 * There are two key spaces. Keys that begin with `META_PREFIX` hold the machine's metadata, and all others
 * hold data. `clearsData` removes every data record at once, at no cost per record, and keeps the metadata.
 */
import type { ByteReader } from './byte-reader.ts'
import type { ByteWriter } from './byte-writer.ts'
import type { ByteString } from './bytes.ts'

export const META_PREFIX = '\x00'
/** The partition under which metadata is hashed. Data records use their slot, 0–16,383. */
export const META_PARTITION = 16_384
export const PARTITION_COUNT = 16_385

export const RECORD_KEY_BYTES_MAX = 1024 * 1024
/**
 * The maximum key and value bytes that one command may write. A command is applied atomically, which takes several times
 * that much memory.
 */
export const COMMAND_WRITE_BYTES_MAX = 128 * 1024 * 1024
/**
 * The value bytes that one command may hold in memory at once: as much as it may write, plus the values that
 * it replaces.
 */
export const COMMAND_READ_BYTES_MAX: number = 2 * COMMAND_WRITE_BYTES_MAX

/**
 * The fetch-and-execute rounds that one command, or one step of it, may take. Exceeding this is a bug in the
 * machine.
 */
export const NEED_ROUNDS_MAX = 20_000

/** At most `limit` ascending keys in [from, to). Both bounds must be in the same key space. */
export type KeyRange = {
  readonly from: ByteString
  readonly to: ByteString
  readonly limit: number
  /** Set if all records of the range are in one partition, which lets the host cache the range. */
  readonly partition?: number
  /** A limit on key and value bytes. Absent: unlimited. */
  readonly bytesMax?: number
  /** `bytesMax` is the command's read limit: the command fails instead of using a truncated result. */
  readonly isReadLimit?: boolean
}
export type KeyValue = { readonly key: ByteString; readonly value: ByteString }
/** `isTruncated` means that the last record took the total above `bytesMax`, and more records may follow. */
export type RangePart = {
  readonly records: readonly KeyValue[]
  readonly bytes: number
  readonly isTruncated: boolean
}

/**
 * Truncates `records` to the limits of the range, so that every replica returns the same records regardless of how many it
 * has in memory.
 */
export function partOf(records: readonly KeyValue[], { limit, bytesMax }: KeyRange): RangePart {
  let bytes = 0
  const end = Math.min(limit, records.length)
  for (let at = 0; at < end; at++) {
    const { key, value } = records[at] as KeyValue
    bytes += key.length + value.length
    if (bytesMax !== undefined && bytes > bytesMax && at + 1 < limit)
      return { records: records.slice(0, at + 1), bytes, isTruncated: true }
  }
  return { records: end === records.length ? records : records.slice(0, end), bytes, isTruncated: false }
}

/** A command may name a key twice, as in `SUNION a a`. */
export function distinctRanges(ranges: readonly KeyRange[]): readonly KeyRange[] {
  if (ranges.length < 2) return ranges
  return [...new Map(ranges.map((range) => [JSON.stringify(range), range])).values()]
}

export interface MachineView {
  /**
   * Returns null if the key is absent, and undefined if it is not in memory and must be requested with a
   * `Need`.
   */
  get(key: ByteString): ByteString | null | undefined
  /**
   * The 8-byte hashes of the partitions in [from, to), by which replicas compare their state
   * (base/hash64.ts). Available only while an entry is being applied.
   */
  hashes?(from: number, to: number): ByteString
  /**
   * The first `limit` records of the range, or fewer if they exceed `bytesMax`. Undefined if they are not in
   * memory. A range fetched for a `Need` is found only under exactly the same bounds and limits.
   */
  range(range: KeyRange): RangePart | undefined
}

/** The keys that commands look up before they write them, for which the host may keep Bloom filters. */
export type FilteredKeys = {
  /** The prefix that the key shares with the others of its filter, or null. The byte after it must be below 0xff. */
  readonly prefixOf: (key: ByteString) => ByteString | null
  /** With a counter, the host may scan the prefix to build its filter. Without one, a filter starts only while it is empty. */
  readonly counterOf: (prefix: ByteString) => KeyCounter | null
}

/** A record that holds the approximate number of keys with a prefix. */
export type KeyCounter = { readonly key: ByteString; readonly decode: (value: ByteString | null) => number }

/** `value: null` deletes. `partition` is the record's slot, or META_PARTITION. */
export type Write = {
  readonly partition: number
  readonly key: ByteString
  readonly value: ByteString | null
  /**
   * The value that this write replaces, if the machine knows it from a range that it read or because the key
   * is new. If undefined, the host looks it up, on disk if necessary, before the command takes effect.
   */
  readonly before?: ByteString | null | undefined
}

/**
 * The host may fetch only part of a `Need`, but at least its first item. The machine then asks for the rest.
 */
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
  /** If the host divides the writes into batches, the first batch contains at least this many writes. */
  readonly undividedWrites?: number
  /** Deletes all data records before `writes` take effect. */
  readonly clearsData: boolean
  /** The new `Context.scope`, effective from the next command. Absent: unchanged. */
  readonly scope?: ByteString
  /** A lower bound on logical time, effective from the next command. */
  readonly timeMs?: number
  /** The events that the command publishes to clients. Events are not stored and do not affect the replicated state. */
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
 * Returned only by `query`, if the result depends on whether logical time has reached `timeMs` and the reader's clock is
 * already past that time. The leader advances logical time through the log and repeats the query.
 */
export type NeedTime = { readonly kind: 'needTime'; readonly timeMs: number }
/** `value` is null if the record does not exist. */
export type Found = { readonly key: ByteString; readonly value: ByteString | null }
/**
 * The input of an incremental scan (`Walk`): all records of a range in ascending order, the given keys in their order, or no
 * records.
 */
export type WalkSource =
  | { readonly kind: 'range'; readonly from: ByteString; readonly to: ByteString }
  | { readonly kind: 'keys'; readonly keys: Iterator<ByteString> }
  | { readonly kind: 'nothing' }
/**
 * An incremental scan. Returned only by `query`, if the result takes too much work for one event loop iteration. The host
 * takes a snapshot of the state, repeats the query on the snapshot, and runs the returned scan page by page between other
 * work. All pages therefore show one point in time, however long the scan takes.
 */
export type Walk<Reply> = {
  readonly kind: 'walk'
  readonly source: WalkSource
  /** Receives each page. Returns null to continue. */
  readonly take: (page: readonly Found[]) => NeedTime | null
  /** The memory of what has been kept of the pages so far. */
  readonly heldBytes?: () => number
  /** Called after the last page, and again for as long as it returns undefined. */
  readonly finish: () => Reply | undefined
}

export type Context = {
  /** The group's logical time. The leader stamps it into the log, and it never decreases. */
  readonly timeMs: number
  /** How far `timeMs` is ahead of the wall clock (clock-offset.ts). The leader stamps it into the log. Absent means 0. */
  readonly clockOffsetMs?: number | undefined
  /** An unsigned 32-bit seed drawn by the leader. All randomness of the command derives from it. */
  readonly seed: number
  /** The version that every replica has agreed to run. Only a log entry raises it. */
  readonly machineVersion: number
  /**
   * The machine's last `Done.scope`: state that it needs for every command, such as which part of the data
   * this group owns. Opaque to the host, and initially empty.
   */
  readonly scope: ByteString
  /** The memory that the command may use. A leader that is short of memory stamps it into the log. */
  readonly memoryBytesMax?: number | undefined
  /** The reply goes to a script on the leader, so it is neither stored nor sent. */
  readonly isScriptCall?: boolean
  /** Whether the outcome must list all its `events`. The flag may differ between replicas, so it must affect nothing else. */
  readonly wantsEvents?: boolean
}
export type QueryContext = Context & {
  /** The reader's local clock, in logical time. It may trigger `needTime`, but must never affect a result. */
  readonly clockMs: number
}

export interface Machine<Command, Reply> {
  /** The newest version this build can run. */
  readonly version: number
  /** The oldest version that can apply the command. Absent: 1 for every command. */
  minimumVersion?(this: void, command: Command): number
  /** The partition of a record, equal to the `Write.partition` of its key. Used to verify a whole state. */
  partitionOf(key: ByteString): number
  /**
   * Appends the command's log encoding. `decode` must read exactly those bytes and return an equal command.
   */
  encode(command: Command, writer: ByteWriter): void
  decode(reader: ByteReader): Command
  execute(view: MachineView, command: Command, context: Context): Done<Reply> | Need
  /**
   * Computes the same outcome as `execute` in resumable steps, for a command that may take long. Returns null for any other
   * command.
   */
  executeInSteps?(view: MachineView, command: Command, context: Context): Steps<Done<Reply>> | null
  /**
   * Whether observers of state changes may receive the command's writes in several batches. Such a command must not set
   * `Done.scope` or `Done.timeMs`.
   */
  hasDivisibleWrites?(command: Command): boolean
  /** Whether the reply to a query contains none of the values that it reads, so that the host need not admit copies of them. */
  omitsValues?(command: Command): boolean
  /**
   * Whether a query reads only a few small records, so that the host need not reserve memory for a large value before it.
   * A query that exceeds `UNLEASED_BYTES_MAX` still takes a lease.
   */
  readsOnlyMetadata?(command: Command): boolean
  readonly filteredKeys?: FilteredKeys
  /** Whether a command neither stores nor returns the values that it reads, so that the host may let it read more of them. */
  onlyDeletes?(command: Command): boolean
  query(
    view: MachineView,
    command: Command,
    context: QueryContext,
  ): Done<Reply> | Need | NeedTime | Walk<Reply>
}
