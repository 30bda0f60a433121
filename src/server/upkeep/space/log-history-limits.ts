/** Derives the budget of the log history from a measurement of the disk and from the node's replicas. */

import type { EngineSpace } from '../../../env/engine-space.ts'
import { isOnlyMember } from '../../../replica/common/leadership.ts'
import { groupEngineName } from '../../../replica/lifecycle/open-group.ts'
import type { HistoryBudget } from '../../../storage/history/history-budget.ts'
import { planSpace } from '../../../storage/space/space-budget.ts'
import type { GroupSettings } from '../../common/node-groups.ts'
import { groupOptionsOf } from '../../common/node-groups.ts'
import type { LocalNode } from '../../control/local-node.ts'
import type { Measurement } from './disk-budget.ts'

export const DEFAULT_LOG_HISTORY_BYTES = 16 * 1024 * 1024 * 1024
/** Applying an entry costs more than copying a record, so a snapshot is cheaper than a history of this share of the data. */
const DATA_SHARE = 1 / 2
/** A small group still keeps this multiple of the log's limit, because a snapshot also makes the replica reload its tables. */
const LOG_FACTOR = 4

export type HistoryNode = Pick<LocalNode, 'groupHere'> & {
  readonly world: { readonly engineSpace?: EngineSpace }
  readonly options: GroupSettings & { readonly logHistoryBytesMax?: number }
}

export function historyBudgetOf(node: HistoryNode, found: Measurement): HistoryBudget {
  const { space, availableBytes, historyBytes, engines } = found
  return {
    // Leave the margin at which writes resume, so that a full disk holds only pinned entries.
    availableBytes: Math.max(
      0,
      availableBytes + historyBytes - planSpace(space.totalBytes).resumeMarginBytes,
    ),
    bytesMax: node.options.logHistoryBytesMax ?? DEFAULT_LOG_HISTORY_BYTES,
    ofGroup: (id) => {
      const group = node.groupHere(id)
      const dataBytes = node.world.engineSpace === undefined ? 0 : engines.get(groupEngineName(id))?.dataBytes
      const heldAfter = group?.holds.wantedInHistoryAfter ?? null
      if (group === null || isOnlyMember(group.raft)) return { usefulBytes: 0, heldAfter }
      // The size is unknown while the engine is being reopened.
      if (dataBytes === undefined) return { usefulBytes: Number.POSITIVE_INFINITY, heldAfter }
      const usefulBytes = Math.max(
        DATA_SHARE * dataBytes,
        LOG_FACTOR * groupOptionsOf(node.options).logBytesMax,
      )
      return { usefulBytes, heldAfter }
    },
  }
}
