/**
 * Shards: sequences of records that are stored in a slot alongside keys, and the executor that runs commands
 * on them. The key-value state machine provides each shard's slot, deduplication sessions and log ordering.
 * Only the executor interprets the records.
 */
import type { ByteString } from './bytes.ts'
import type { KeyValue } from './machine.ts'

/** A shard ID is unique across groups and determines the shard's slot. */
export const SHARD_ID_BYTES = 10

/** The records of one shard, as a command sees them. Keys exclude the shard's common prefix. */
export interface ShardRecords {
  /** The group's logical time. */
  readonly timeMs: number
  /** The byte limit for a step that removes records in batches. Absent: unlimited. */
  readonly batchBytesMax?: number | undefined
  /** Null if absent. Undefined if not in memory, in which case the key is recorded for fetching. */
  get(key: ByteString): ByteString | null | undefined
  /** The first `limit` records in [from, to), ending early with the one that exceeds `bytesMax`. */
  range(from: ByteString, to: ByteString, limit: number, bytesMax?: number): readonly KeyValue[] | undefined
  /**
   * A null `value` deletes the record. `before` is the value that the write replaces, if known; see `Write.before` in
   * machine.ts.
   */
  write(key: ByteString, value: ByteString | null, before?: ByteString | null): void
  /** Reports that the command was rejected. An atomic commit that contains the command is then discarded. */
  refuse(): void
}

/**
 * A pure function. It returns undefined if a record it needs is not in memory, and is then rerun from the
 * start, so it must do all reads before any write. `args[0]` names the operation. It must not write if
 * `isQuery` is set.
 */
export type ShardExecutor = (
  records: ShardRecords,
  args: readonly ByteString[],
  isQuery: boolean,
) => ByteString | undefined
