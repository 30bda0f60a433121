/** Batches the reads of maintenance: a record must be read before it is deleted, and may be large. */
import type { KvTransaction } from './transaction.ts'

/**
 * Calls `read` for each item until the batch reaches its byte limit, and for at least one item. `isAll`:
 * every item was read. Returns undefined after a cache miss; `read` has then requested the missing records,
 * and the host fetches as many as fit its memory budget.
 */
export function readBatch<Item, Found>(
  transaction: KvTransaction,
  items: readonly Item[],
  read: (item: Item) => Found | undefined,
): { readonly found: readonly Found[]; readonly isAll: boolean } | undefined {
  const beginBytes = transaction.readBytes
  const found: Found[] = []
  let isMissing = false
  for (const item of items) {
    if (transaction.readBytes - beginBytes > transaction.limits.batchBytesMax) break
    const one = read(item)
    if (one === undefined) isMissing = true
    else found.push(one)
  }
  return isMissing ? undefined : { found, isAll: found.length === items.length }
}
