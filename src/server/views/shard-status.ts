/** The sizes and index backlog of a view, as plain data that crosses threads. */
import type { ByteString } from '../../base/bytes.ts'
import type { ShardView } from '../../state/tables/view/shard-view.ts'
import type { SegmentIndexes } from './vector-indexes/segment-indexes.ts'

/** The shards whose status is wanted. Shards that are not loaded are omitted. */
export type ShardSelection = readonly ByteString[] | 'corrupt' | 'all'

export type ShardStatus = {
  readonly shard: ByteString
  readonly rowCount: number
  readonly memoryBytes: number
  /** `ShardView.isCorrupt`. */
  readonly isCorrupt: boolean
  /** `ShardView.wasteCount`. */
  readonly wasteCount: number
  /** `ShardView.wasteBytes`. */
  readonly wasteBytes: number
  /** `ShardView.droppedValueCount`. */
  readonly droppedValueCount: number
  /** The sum of `Segment.liveBytes`. */
  readonly liveBytes: number
  /** `ShardView.oldestSeconds`. */
  readonly oldestSeconds: number
  /** Per field, the number of rows that are being indexed or soon will be. */
  readonly pending: readonly { readonly field: number; readonly rows: number }[]
  /** The rows that the text indexes and the lagging scalar indexes lack, summed over the indexes. */
  readonly unindexedRows: number
  /** The latest build of a vector index on this node failed. */
  readonly isBuildFailing: boolean
  /** `rowCount` includes deleted rows. */
  readonly segments: readonly {
    readonly rowCount: number
    readonly aliveCount: number
    readonly memoryBytes: number
  }[]
}

export function statusOf(shard: ByteString, view: ShardView, indexes: SegmentIndexes | null): ShardStatus {
  let unindexedRows = view.texts.pendingRows
  for (const index of view.laggingIndexes)
    for (const segment of view.segments) unindexedRows += index.pendingRowsOf(segment)
  return {
    shard,
    rowCount: view.rowCount,
    memoryBytes: view.memoryBytes,
    isCorrupt: view.isCorrupt,
    wasteCount: view.wasteCount,
    wasteBytes: view.wasteBytes,
    droppedValueCount: view.droppedValueCount,
    liveBytes: view.segments.reduce((sum, { liveBytes }) => sum + liveBytes, 0),
    oldestSeconds: view.oldestSeconds,
    pending: indexes?.pendingRows(shard) ?? [],
    unindexedRows,
    isBuildFailing: indexes?.isFailing === true,
    segments: view.segments.map(({ count, aliveCount, memoryBytes }) => ({
      rowCount: count,
      aliveCount,
      memoryBytes,
    })),
  }
}
