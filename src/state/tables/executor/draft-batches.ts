/**
 * A draft holds single row versions, but the log stores record batches. This module converts the rows that a draft has
 * written into as few batches as their partitions and vector fields allow.
 */

import assert from 'node:assert/strict'
import type { Rows } from '../columns/column.ts'
import { gatherRows } from '../columns/gather-rows.ts'
import { batchesOf, deletionsOf, type RecordBatch } from '../columns/record-batch.ts'
import { rowsBytes } from '../columns/rows-codec.ts'
import { spreadRows } from '../columns/spread.ts'
import type { Task } from '../common/task.ts'
import { storedRows } from '../values/missing-values.ts'
import { blockBytes, CELL_ROWS_MAX, type RowBlock, toRows } from '../values/row-block.ts'
import type { Draft } from './draft.ts'
import { checkRowSizes } from './row-size.ts'
import { blockOfVersions, type RowVersion, STEP_ROWS, TOMBSTONE } from './row-version.ts'
import type { TableLayout } from './table.ts'

/** Rows of one partition that are encoded together. */
type Run = { readonly partition: number; readonly rows: RowBlock }

export function* batchesOfDraft(draft: Draft): Task<RecordBatch[]> {
  const deleted = draft.takeDeleted()
  const { table, store, own, writeCount } = draft
  const { versions } = own
  // Write only the last version of each key, so that the order of the runs does not matter. The rows of a single
  // operation can skip that step, because equal keys stay in order, unless a partition key sends them to different
  // runs.
  const keepsOrder = writeCount === 1 && (versions[0]?.partition === TOMBSTONE || table.partitionKey === null)
  const isLarge = versions.length > STEP_ROWS
  if (isLarge) yield
  const runs = runsOf(table, keepsOrder ? versions : [...own.latest.values()])
  let bytes = deleted === null ? 0 : rowsBytes(deleted)
  for (const { rows } of runs) bytes += blockBytes(rows)
  if (bytes > 0) yield* store.admit(bytes)
  if (isLarge) yield
  const batches: RecordBatch[] = []
  for (const run of runs) batches.push(...batchesOfRun(table, run, bytes))
  return deleted === null ? batches : batches.concat(deletionsOf(deleted))
}

/** The rows and tombstones that the draft would store. */
export function writtenRows({ table, own }: Draft): Rows[] {
  return runsOf(table, [...own.latest.values()]).map(({ rows }) => toRows(table.schema, rows))
}

/**
 * Groups the rows into runs. Each run becomes a record that every replica stores, applies and compacts separately, so
 * there are as few as possible.
 */
function runsOf(table: TableLayout, all: readonly RowVersion[]): Run[] {
  const { vectorFields, storedFields } = table
  const groups = new Map<string | number, RowVersion[]>()
  let group: RowVersion[] = []
  let last: RowVersion | undefined
  for (let at = 0; at < all.length; at++) {
    const row = all[at] as RowVersion
    if (row.block !== last?.block || row.changes !== last.changes || row.partition !== last.partition) {
      // A null vector takes as much space as a real one, so rows that omit a vector stay apart.
      let shape: string | number = row.partition
      for (const id of vectorFields) shape = `${shape} ${row.has(id)}`
      group = groups.get(shape) ?? []
      groups.set(shape, group)
    }
    group.push(row)
    last = row
  }
  const runs: Run[] = []
  for (const rows of groups.values()) {
    const { partition } = rows[0] as RowVersion
    const fields = partition === TOMBSTONE ? [table.key.id] : storedFields.filter((id) => isInAny(rows, id))
    for (const part of splitBulk(rows))
      runs.push({ partition, rows: blockOfVersions(table, part, fields, 0) })
  }
  return runs
}

function isInAny(rows: readonly RowVersion[], field: number): boolean {
  for (let at = 0; at < rows.length; at++) if (rows[at]?.has(field)) return true
  return false
}

/**
 * Gives each long sequence of rows from one block a part of its own, which can reuse that block's columns. The
 * remaining rows form one more part.
 */
function splitBulk(rows: readonly RowVersion[]): readonly (readonly RowVersion[])[] {
  if (rows.length <= CELL_ROWS_MAX) return [rows]
  const [parts, others]: [RowVersion[][], RowVersion[]] = [[], []]
  for (let from = 0, to = 0; from < rows.length; from = to) {
    while (rows[to]?.block === rows[from]?.block) to += 1
    if (to - from > CELL_ROWS_MAX) parts.push(rows.slice(from, to))
    else others.push(...rows.slice(from, to))
  }
  return others.length === 0 ? parts : [...parts, others]
}

function batchesOfRun(
  { schema, partitions, partitionKey }: TableLayout,
  { partition, rows: block }: Run,
  totalBytes: number,
): readonly RecordBatch[] {
  const all = toRows(schema, block)
  if (partition === TOMBSTONE) return deletionsOf(all)
  checkRowSizes(schema, all, totalBytes)
  const rows = storedRows(schema, all)
  if (partitionKey === null) return batchesOf(rows, partition)
  const values = all.columns.get(partitionKey.id) ?? assert.fail('the rows lack their partition key')
  return spreadRows(values, partitions.length).flatMap((own, at) =>
    own.length === 0 ? [] : batchesOf(gatherRows(rows, own), partitions[at] as number),
  )
}
