/**
 * Sets `MICROSECONDS_HINT` on the fields of an existing table before they receive timestamps that are finer than a `Date`.
 *
 * Failure model: if the node refuses, as it does for a user who may only write rows, the import fails before it writes the batch. Without the
 * mark, a row would not match the `Date` that is read from it.
 */

import { Buffer } from 'node:buffer'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { CallNode } from '../../api/operations/table.ts'
import { DataType, hasMicroseconds } from '../../state/tables/columns/schema.ts'
import type { Batch } from './source.ts'
import type { Destination } from './write-batches.ts'

const SUBMILLISECOND = /\.\d{3,5}[1-9]/

export async function* markMicroseconds(
  batches: AsyncIterable<Batch>,
  { call, table }: Destination,
): AsyncGenerator<Batch> {
  const marked = new Set<string>()
  for await (const batch of batches) {
    for (const { field, values } of batch.columns) {
      if (field.type !== DataType.timestamptz || hasMicroseconds(field) || marked.has(field.name)) continue
      if (!values.some((text) => text && SUBMILLISECOND.test(Buffer.from(text as Uint8Array).toString())))
        continue
      marked.add(field.name)
      await markField(call, table, field.name)
    }
    yield batch
  }
}

/** Throws the node's refusal, with the call that an administrator can make instead. */
export async function markField(call: CallNode, table: string, field: string): Promise<void> {
  try {
    await call('alterField', table, field, { microseconds: true })
  } catch (error) {
    if (!(error instanceof HoldfastError && error.code === 'permissionDenied')) throw error
    throw new HoldfastError({
      code: error.code,
      message: `a time for field '${field}' has microseconds, so the field must be altered first: ${error.message}`,
      hint: `Round the times to milliseconds, or let an administrator call db.tables.alterField('${table}', '${field}', { microseconds: true }). Then run the command again.`,
    })
  }
}
