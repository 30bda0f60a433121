/** Where the rows of loaded collections are kept and searched, as the node sees it: calls take effect in their order. */
import type { ByteString } from '../../../base/bytes.ts'
import type { SegmentIndexes } from './view/segment-indexes.ts'
import { type ShardStatus, ViewHost } from './view/view-host.ts'
import type { ShardDefinition, ViewReply, ViewRequest } from './view-messages.ts'

export interface CollectionViews {
  open(shard: ByteString, definition: ShardDefinition): void
  change(shard: ByteString, definition: ShardDefinition): void
  /** Stored pieces as `takeOutPiece` makes them, in their order. The bytes are given away. */
  apply(shard: ByteString, pieces: readonly Uint8Array<ArrayBuffer>[]): void
  close(shard: ByteString): void
  /**
   * Sees all that was applied before the call, but not rows that were written before `sinceSeconds`: they have expired. Rejects when
   * the search thread dies, and with the reason of `signal` once that aborts, which also stops the work.
   */
  ask(shard: ByteString, request: ViewRequest, sinceSeconds: number, signal?: AbortSignal): Promise<ViewReply>
  /** Resolves when all that was applied before the call is taken in, also when it is lost since. */
  settled(): Promise<void>
  status(): Promise<readonly ShardStatus[]>
  /** Removes the files of these shards' indexes. */
  removeIndexes(isAbandoned: (shard: ByteString) => boolean): Promise<void>
  /** Calls `listener` whenever all rows are gone: they have to be brought again. */
  onLost(listener: () => void): void
}

/** In the caller's own thread: for small worlds. */
export function createLocalViews(indexes: SegmentIndexes | null = null): CollectionViews {
  const host = new ViewHost(indexes)
  return {
    open: (shard, definition) => host.open(shard, definition),
    change: (shard, definition) => host.change(shard, definition),
    apply: (shard, pieces) => host.apply(shard, pieces),
    close: (shard) => host.close(shard),
    ask: async (shard, request, sinceSeconds, signal) =>
      host.ask(shard, request, sinceSeconds, () => signal?.throwIfAborted()),
    settled: async () => {},
    status: async () => host.status(),
    removeIndexes: async (isAbandoned) => indexes?.removeAbandoned(isAbandoned),
    onLost: () => {},
  }
}
