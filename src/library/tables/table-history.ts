/** Reads what the catalog records about a table, for calls that must also work for a user who may not describe it. */
import type { FieldHistory } from '../../api/operations/schema/alter-operations.ts'
import { hasCode } from '../queues/queue-calls.ts'
import type { Transport } from '../transport.ts'

/** Returns null if the table does not exist, or if the user may not describe it. */
export async function historyOf(
  transport: Pick<Transport, 'call'>,
  table: string,
): Promise<FieldHistory | null> {
  try {
    return await transport.call('fieldHistory', table)
  } catch (error) {
    if (['collectionNotFound', 'permissionDenied'].some((code) => hasCode(error, code))) return null
    throw error
  }
}
