/**
 * Sequences of records that live in a slot beside keys, and what runs commands on them. The key machine gives each shard its
 * slot, its sessions and its place in the log; what the records mean is known only to whoever brings the executor.
 */
import type { ByteString } from './bytes.ts'
import type { KeyValue } from './machine.ts'

/** Names a shard in all groups, and decides its slot. */
export const SHARD_ID_BYTES = 10

/** What a command sees: the records of one shard. Keys are without what all of them begin with. */
export interface ShardRecords {
  /** The group's logical time. */
  readonly timeMs: number
  /** Null when absent, undefined when it isn't in memory (and is now noted as needed). */
  get(key: ByteString): ByteString | null | undefined
  /** The first `limit` records in [from, to), ending early with the one that exceeds `bytesMax`. */
  range(from: ByteString, to: ByteString, limit: number, bytesMax?: number): readonly KeyValue[] | undefined
  /** `before`: as in `Write` (machine.ts). */
  write(key: ByteString, value: ByteString | null, before?: ByteString | null): void
}

/**
 * Pure. Undefined when something it must read isn't in memory: it then runs again from the start, so it reads everything
 * before it writes. `args[0]` names what is to be done. `isQuery`: it must not write.
 */
export type ShardExecutor = (
  records: ShardRecords,
  args: readonly ByteString[],
  isQuery: boolean,
) => ByteString | undefined
