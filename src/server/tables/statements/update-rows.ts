/**
 * The library's `update()`: sets some fields of the rows that match a filter. Unlike a partial upsert, it never inserts.
 *
 * The commit queue matches and changes the rows in one step, so a filter on a version field makes an update a compare-and-set.
 */

import type { Table } from '../../../state/tables/catalog/tables.ts'
import type { Assignment } from '../../../state/tables/executor/program.ts'
import { mergeEffects, type RowPlan } from './row-plan.ts'
import { type Selected, selectionIn } from './select-rows.ts'
import { writtenPartition } from './write-rows.ts'

export type UpdateOptions = {
  /** Changes only this many of the matching rows, those with the lowest keys. */
  readonly limit?: number | undefined
  /** The fields to return, including the primary key. */
  readonly returned?: readonly number[] | undefined
}

export function planUpdate(
  table: Table,
  selected: Selected,
  { changes, increments }: Assignment,
  { returned, limit }: UpdateOptions,
): RowPlan {
  return {
    shards: selected.route.shards,
    shardValues: selected.route.shardValues,
    operationIn(attempt) {
      const { draft, table: current } = attempt
      const selection = selectionIn(attempt, selected)
      const partition = writtenPartition(current, '')
      const keepsPartitions = !current.hasPartitionKey && current.partitions.length > 1
      return {
        kind: 'update',
        draft,
        selection,
        limit,
        changes,
        increments,
        partition,
        keepsPartitions,
        returned,
      }
    },
    summarize: (effects) => mergeEffects(table, effects),
  }
}
