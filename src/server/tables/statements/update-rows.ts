/**
 * The library's `update()`: sets some fields of the rows that match a filter. Unlike a partial upsert, it never inserts.
 *
 * The commit queue matches and changes the rows in one step, so a filter on a version field makes an update a compare-and-set.
 */

import type { Table } from '../../../state/tables/catalog/tables.ts'
import type { Field } from '../../../state/tables/columns/schema.ts'
import { withoutKeyFields } from '../../../state/tables/columns/sharding.ts'
import { type Amount, resolveIncrement } from '../../../state/tables/executor/increments.ts'
import type { Assignment } from '../../../state/tables/executor/program.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { timeZoneOf } from '../../../state/tables/request/property-values.ts'
import { type Cell, cellAt } from '../../../state/tables/values/cells.ts'
import { toBlock } from '../../../state/tables/values/row-block.ts'
import { mergeEffects, type RowPlan } from './row-plan.ts'
import { type RowsNamed, selectionIn, selectRows } from './select-rows.ts'
import { type RowSource, writtenPartition } from './write-rows.ts'

export type UpdateOptions = {
  readonly increments?: readonly (readonly [name: string, by: Amount])[]
  /** Changes only this many of the matching rows, those with the lowest keys. */
  readonly limit?: number | undefined
  /** The fields to return, including the primary key. */
  readonly returned?: readonly number[] | undefined
}

/** Validates new values and increments. `source` yields one row with the new values, without a primary key. */
export function resolveAssignment(
  table: Table,
  source: RowSource,
  amounts: UpdateOptions['increments'] = [],
): Assignment {
  const { schema, properties } = table
  const { bySlot } = tableLayoutOf(table)
  const { values } = toBlock(
    source(withoutKeyFields(schema), {
      autoId: 'refused',
      isPartial: true,
      timeZone: timeZoneOf(properties),
    }),
  )
  const increments = amounts.map(({ 0: name, 1: by }) => resolveIncrement(schema, name, by))
  // The array has a slot for every field. Each row keeps a copy, which would overallocate if it had to grow.
  const changes = new Array<Cell | undefined>(bySlot.length)
  for (let slot = 0; slot < values.length; slot++) {
    const given = values[slot]
    if (given !== undefined) changes[slot] = cellAt(bySlot[slot] as Field, given, 0)
  }
  return { changes, increments }
}

export function planUpdate(
  table: Table,
  given: RowsNamed,
  { changes, increments }: Assignment,
  { returned, limit }: UpdateOptions,
): RowPlan {
  const selected = selectRows('an update', table, given, limit)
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
