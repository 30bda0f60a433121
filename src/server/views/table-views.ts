/** The node's interface to the in-memory views that hold and search loaded shards. Calls take effect in order. */

import type { ByteString } from '../../base/bytes.ts'
import type { CancelSignal } from '../../base/cancellation.ts'
import type { DirectAccess } from './direct-reads.ts'
import type { ModuleInfo } from './procedure-module.ts'
import type { ShardSelection, ShardStatus } from './shard-status.ts'
import type { RebuildRequest } from './vector-indexes/rebuild-gate.ts'
import type { SegmentIndexes } from './vector-indexes/segment-indexes.ts'
import { ViewHost } from './view-host.ts'
import type { MemoryPressure, ViewMemory } from './view-memory.ts'
import { callsProcedures, type ShardDefinition, type ViewReply, type ViewRequest } from './view-messages.ts'

export interface TableViews {
  /** Absent unless the views have a thread of their own. Opening, changing or closing a view revokes it. */
  readonly direct?: DirectAccess
  /** Absent if the node has no procedure module. */
  readonly procedureModule?: ModuleInfo | undefined
  open(shard: ByteString, definition: ShardDefinition): void
  change(shard: ByteString, definition: ShardDefinition): void
  /**
   * Applies record batches in order, in the form that `extractBatch` returns. Takes ownership of the buffers. A shared buffer stays the
   * caller's, who may reuse it after `settled`.
   */
  apply(shard: ByteString, batches: readonly Uint8Array[]): void
  /** As `apply`, for the stored record of a new write. The view need not apply it before the next call. */
  append(shard: ByteString, sequence: number, record: ByteString): void
  /**
   * Passes the batches of a load to an empty view in advance, so that `apply` omits the rows that later ones delete or replace.
   * Returns the number of live rows so far.
   */
  survey(shard: ByteString, batches: readonly Uint8Array[]): Promise<number>
  /**
   * Call after the last stored record. Starts the analysis of the view's texts, and resolves once its text and scalar indexes are built and its
   * vector index files are open, or once the view is closed or lost.
   */
  finishLoad(shard: ByteString): Promise<void>
  close(shard: ByteString): void
  /** Keeps the current rows of all views, except those of `loading`, for the reads that name `id`. */
  pin(id: string, loading: readonly ByteString[]): void
  unpin(id: string): void
  /** Covers every batch applied before the call. */
  measureMemory(pressure: MemoryPressure): Promise<ViewMemory>
  /**
   * Sees every batch applied before the call, and omits the expired rows written before `sinceSeconds`.
   * Rejects if the search thread dies, or with the reason of `signal` once that aborts, which also stops the
   * work.
   */
  ask(
    shard: ByteString,
    request: ViewRequest,
    sinceSeconds: number,
    signal?: CancelSignal,
  ): Promise<ViewReply>
  /** Resolves once every batch applied before the call has been processed, even if the views were lost since. */
  settled(): Promise<void>
  status(selection?: ShardSelection): Promise<readonly ShardStatus[]>
  /** See `RebuildGate.exchange`. */
  exchangeRebuild(granted: number | null): Promise<RebuildRequest | null>
  /** Removes the index files of the matching shards. */
  removeIndexes(isAbandoned: (shard: ByteString) => boolean): Promise<void>
  /** Calls `listener` whenever all views are lost and must be reloaded, with the error that ended their thread. */
  onLost(listener: (cause: unknown) => void): void
}

/** Hosts the views on the calling thread, for tests and the simulator. */
export function createLocalViews(
  indexes: SegmentIndexes | null = null,
  host: ViewHost = new ViewHost(indexes),
): TableViews {
  return {
    open: (shard, definition) => host.open(shard, definition),
    change: (shard, definition) => host.change(shard, definition),
    apply: (shard, batches) => host.apply(shard, batches),
    append: (shard, sequence, record) => host.append(shard, sequence, record),
    survey: async (shard, batches) => host.survey(shard, batches),
    measureMemory: async ({ shouldCompact }) => {
      if (shouldCompact) host.reclaimMemory(Number.POSITIVE_INFINITY)
      return host.memory
    },
    finishLoad: (shard) => host.finishLoad(shard),
    close: (shard) => host.close(shard),
    pin: (id, loading) => host.pins.pin(id, loading),
    unpin: (id) => host.pins.unpin(id),
    ask: async (shard, request, sinceSeconds, signal) => {
      const checkCancelled = (): void => signal?.throwIfAborted()
      return callsProcedures(request)
        ? host.procedures.host.drive(host.read({ shard, request, sinceSeconds, checkCancelled }))
        : host.ask(shard, request, sinceSeconds, checkCancelled)
    },
    settled: async () => {},
    status: async (selection) => host.status(selection),
    exchangeRebuild: async (granted) => indexes?.rebuildGate.exchange(granted) ?? null,
    removeIndexes: async (isAbandoned) => indexes?.removeAbandoned(isAbandoned),
    onLost: () => {},
  }
}
