/** Garbage collection of subtrees that a range removal detached from an aggregate. */
import { readBatch } from '../../read-batch.ts'
import { memberValue } from '../../record.ts'
import { garbagePageKey, memberPrefix, pageKey } from '../../record-keys.ts'
import type { KvTransaction } from '../../transaction.ts'
import { TreeNode } from './packed-node.ts'

export type GarbagePage = { readonly slot: number; readonly version: number; readonly page: number }

/**
 * Deletes garbage pages and marks their children as garbage. A page is already gone if its whole aggregate was
 * collected first. Returns false if a record is not in memory.
 */
export function collectPages(transaction: KvTransaction, garbage: readonly GarbagePage[]): boolean {
  const batch = readBatch(transaction, garbage, ({ slot, version, page }) => {
    const recordKey = pageKey(memberPrefix(slot, version), page)
    const stored = transaction.get(recordKey)
    return stored === undefined ? undefined : { slot, version, page, recordKey, stored }
  })
  if (batch === undefined) return false
  for (const { slot, version, page, recordKey, stored } of batch.found) {
    transaction.write(slot, garbagePageKey(slot, version, page), null, '')
    if (stored === null) continue
    transaction.write(slot, recordKey, null, stored)
    const bytes = memberValue(stored)
    const isLeaf = bytes.charCodeAt(0) === 0
    if (isLeaf) continue
    const branch = new TreeNode(bytes)
    for (let index = 0; index < branch.length; index++)
      transaction.write(slot, garbagePageKey(slot, version, branch.pageOf(index)), '', null)
  }
  return true
}
