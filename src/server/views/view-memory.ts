/**
 * Estimates the memory that views hold, and the memory that indexing and compacting them will need. Mapped index files do not
 * count, because the kernel can reclaim their pages. Nor do the indexes that a host without the search kernels reads into memory, so
 * that the same tables fit the budget on every host.
 */

import { indexBuildBytes, indexFileBytes } from '../../env/index-size.ts'
import type { ShardView } from '../../state/tables/view/shard-view.ts'
import type { Graph } from './view-messages.ts'

/** Per indexed row: its row ID and both mappings of its label in the view, and the offsets or pointers of the open index. */
const LABEL_BYTES = 48

export type ViewMemory = {
  /** Rows, and the text and scalar indexes that are built. */
  readonly heldBytes: number
  /** The memory to keep available for missing text and scalar indexes, the largest vector index build and the largest copy. */
  readonly reservedBytes: number
  /** The part of `reservedBytes` that a running build has allocated. Null if none is running. */
  readonly buildingBytes: number | null
  /** A compaction is running or queued, so `heldBytes` is about to fall. */
  readonly isCompacting: boolean
}

export const NO_VIEW_MEMORY: ViewMemory = {
  heldBytes: 0,
  reservedBytes: 0,
  buildingBytes: null,
  isCompacting: false,
}

export type MemoryPressure = {
  /** The memory that all views may use. */
  readonly budgetBytes: number
  /** Rows or loads do not fit, so the views should free what they can. */
  readonly shouldCompact: boolean
  /** A call is about to be refused, so the views should free their caches and garbage. */
  readonly isCallWaiting?: boolean
  /** The working memory of recent calls, which a vector index build must leave available. */
  readonly callBytes: number
}

export type Footprint = {
  heldBytes: number
  unbuiltBytes: number
  buildBytes: number
  copyBytes: number
}

const NOTHING: Readonly<Footprint> = {
  heldBytes: 0,
  unbuiltBytes: 0,
  buildBytes: 0,
  copyBytes: 0,
}

export function footprintOf(
  view: ShardView,
  graphs: readonly Graph[],
  hasCodes: (graph: Graph) => boolean,
  connectivityOf: (segment: number, graph: Graph) => number | undefined,
): Footprint {
  const total = { ...NOTHING, heldBytes: view.memoryBytes }
  for (const [number, segment] of view.segments.entries()) {
    total.heldBytes -= segment.spareBytes
    const textBytes = [...segment.indexes.values()].reduce((sum, { unbuiltBytes }) => sum + unbuiltBytes, 0)
    total.unbuiltBytes += textBytes
    total.copyBytes = Math.max(total.copyBytes, segment.scalarBytes + textBytes)
    for (const index of view.scalarIndexes) total.unbuiltBytes += index.buildBytesOf(segment)
    for (const graph of graphs) {
      const { field, metric, settings } = graph
      const { count } = segment
      const fileBytes = indexFileBytes(
        { metric, dimension: field.dimension, count },
        hasCodes(graph),
        connectivityOf(number, graph) ?? settings?.connectivity,
      )
      total.heldBytes += count * LABEL_BYTES
      total.buildBytes = Math.max(total.buildBytes, indexBuildBytes(fileBytes, count))
    }
  }
  return total
}

/** A node runs one index build and one copy at a time, so only the largest of each counts. */
export function sumFootprints(
  footprints: Iterable<Footprint>,
  buildingBytes: number | null,
  isCompacting: boolean,
): ViewMemory {
  let { heldBytes, unbuiltBytes, buildBytes, copyBytes } = NOTHING
  for (const one of footprints) {
    heldBytes += one.heldBytes
    unbuiltBytes += one.unbuiltBytes
    buildBytes = Math.max(buildBytes, one.buildBytes)
    copyBytes = Math.max(copyBytes, one.copyBytes)
  }
  const reservedBytes = unbuiltBytes + buildBytes + copyBytes
  return {
    heldBytes,
    reservedBytes,
    buildingBytes: buildingBytes && Math.min(buildingBytes, buildBytes),
    isCompacting,
  }
}
