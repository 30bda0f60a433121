/** Collects what the leader needs to know about a run of records before it proposes a merge. */
import assert from 'node:assert/strict'
import type { Column } from '../columns/column.ts'
import { joinColumns } from '../columns/join-rows.ts'
import { decodeRecord, plainBatches } from '../columns/record-batch.ts'
import type { SequencedRecord } from './merge-run.ts'

export type RunSurvey = {
  /** The primary keys of all rows in record order; null if there are no rows. */
  readonly keys: Column | null
  /** The number of tombstones: deleted keys, dropped partitions and expiries. */
  readonly deletions: number
  /** The IDs of the columns that any row has. */
  readonly fields: ReadonlySet<number>
}

export function surveyRun(run: readonly SequencedRecord[], keyField: number): RunSurvey {
  const keys: Column[] = []
  let deletions = 0
  const fields = new Set<number>()
  for (const { record } of run) {
    for (const batch of plainBatches(decodeRecord(record).batch)) {
      if (batch.kind === 'droppedPartition' || batch.kind === 'expiry') deletions += 1
      else if (batch.kind === 'deletion') deletions += batch.rows.count
      else {
        keys.push(batch.rows.columns.get(keyField) ?? assert.fail('the rows lack the primary key'))
        for (const id of batch.rows.columns.keys()) fields.add(id)
      }
    }
  }
  return { keys: keys.length === 0 ? null : joinColumns(keys), deletions, fields }
}
