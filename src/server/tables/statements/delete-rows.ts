/** Plans deletes. One by filter reads its rows first; one by a plain list of keys needs no view. */

import { referrersOf } from '../../../state/tables/catalog/references.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { deletionsOf } from '../../../state/tables/columns/record-batch.ts'
import type { RowFilter } from '../../../state/tables/executor/row-selection.ts'
import { SEQUENCE_RESULT_BASE } from '../../../state/tables/shard/guarded-write.ts'
import { shardId } from '../../../state/tables/shard/shard-records.ts'
import { type RowBlock, toRows } from '../../../state/tables/values/row-block.ts'
import { partitionOf } from '../call/call.ts'
import type { RequestContent } from '../call/request-tags.ts'
import { requireLoaded } from '../reads/read-rows.ts'
import { blockOfKeys, routeRows, rowsInShard } from '../shards/shard-routing.ts'
import type { PlannedShard } from '../store/shard-attempt.ts'
import { mergeEffects, type RowPlan } from './row-plan.ts'
import {
  filterOfSelected,
  type RowsNamed,
  rowFilterOf,
  type Selected,
  selectionIn,
  selectRows,
} from './select-rows.ts'
import type { UpdateOptions } from './update-rows.ts'

export type DeleteOptions = UpdateOptions & {
  readonly partitionName?: string
  /**
   * How a delete by key counts the rows that it has really deleted. `afterwards` asks a view, but needs a command of its own.
   * `byReading` looks the keys up first, so it can share a frame, but only while the table is in memory. `byTests` always
   * looks them up, because conditions on relations must test their rows.
   * By default, as in Milvus, every listed key counts, even without a row.
   */
  readonly counts?: 'afterwards' | 'byReading' | 'byTests' | undefined
}

export function planDelete(
  table: Table,
  given: RowsNamed,
  { partitionName = '', counts, returned, limit }: DeleteOptions = {},
): RowPlan {
  const selected = selectRows('a delete', table, given, limit)
  const { named, route } = selected
  const content = (): RequestContent => {
    const { expression, values } = filterOfSelected(table, selected)
    return { parameters: ['Delete', partitionName, expression, [...values]], rows: null }
  }
  // A view would also count the rows that a cascade deletes from the same table.
  const isCountable = counts === undefined || (counts === 'afterwards' && referrersOf(table).length === 0)
  if (named !== null && partitionName === '' && returned === undefined && limit === undefined && isCountable)
    return { content, ...deleteKeys(table, blockOfKeys(table, named), counts !== undefined) }
  return {
    shards: route.shards,
    shardValues: route.shardValues,
    content,
    countsByReading: counts === 'byReading',
    operationIn(attempt) {
      const selection =
        partitionName === '' ? selectionIn(attempt, selected) : inPartition(attempt, selected, partitionName)
      return { kind: 'delete', draft: attempt.draft, selection, limit, returned }
    },
    summarize: (effects) => mergeEffects(table, effects),
  }
}

/**
 * Builds the filter of a delete from one partition. A tombstone applies to the whole shard, so even listed keys are
 * looked up first. As in Milvus, their partition need not be loaded: the lookup reads the view, which holds every
 * partition, or else the shard's records.
 */
function inPartition({ table }: PlannedShard, selected: Selected, name: string): RowFilter {
  const filter = filterOfSelected(table, selected)
  if (selected.named !== null)
    return { ...rowFilterOf(table, filter), partitions: [partitionOf(table, name).id] }
  requireLoaded(table)
  return rowFilterOf(table, filter, [name])
}

function deleteKeys(table: Table, keys: RowBlock, countsRows: boolean): RowPlan {
  const { id, loaded, schema } = table
  const route = routeRows(table, keys)
  const { shards, shardValues } = route
  const returnsSequence = countsRows && loaded !== null
  const countDeleted: RowPlan['countDeleted'] = async (reader, effects) => {
    const counts = await Promise.all(
      effects.map(async ({ result }, at) => {
        const [number, first] = [shards[at] as number, result - SEQUENCE_RESULT_BASE]
        const { length } = deletionsOf(toRows(schema, rowsInShard(route, keys, number)))
        return first < 0
          ? null
          : reader.countDeleted(shardId({ collection: id, number }), first, first + length)
      }),
    )
    return counts.every((count) => count !== null) ? counts.reduce((sum, count) => sum + count, 0) : null
  }
  return {
    shards,
    shardValues,
    operationIn: ({ draft, number }) => ({
      kind: 'tombstones',
      draft,
      rows: rowsInShard(route, keys, number),
    }),
    summarize: () => ({ count: countsRows ? null : keys.count, rows: null }),
    ...(returnsSequence && { countDeleted }),
  }
}
