/**
 * Receipts of the catalog changes that carried a request ID. Without one, the retry of a rename would fail, and that of an alias
 * switch could undo a later switch (docs/internals/formats/collections.md, "Collection catalog"). Pure.
 */
import { type MachineView, META_PARTITION, type Need, type Write } from '../../../base/machine.ts'
import { RECEIPT_EPOCH_MS } from '../shard/request-receipts.ts'
import { COLLECTIONS_KEY } from './catalog-records.ts'
import { readExisting } from './working-set.ts'

/** Receipts share 4,096 records, each of which drops its expired receipts when it is written. */
const BUCKET_CHARS = 3

type Receipt = readonly [request: string, untilMs: number]

/** `request` is a hexadecimal digest. For a new request, `writes` store its receipt. */
export function lookUpChange(
  view: MachineView,
  request: string | undefined,
  timeMs: number,
): { readonly kind: 'duplicate' } | { readonly kind: 'new'; readonly writes: readonly Write[] } | Need {
  if (request === undefined) return { kind: 'new', writes: [] }
  const key = `${COLLECTIONS_KEY}/r${request.slice(0, BUCKET_CHARS)}`
  const found = readExisting(view, [key])
  if ('kind' in found) return found
  const receipts = JSON.parse(found[0] ?? '[]') as readonly Receipt[]
  if (receipts.some(([id]) => id === request)) return { kind: 'duplicate' }
  const kept = receipts.filter(([, untilMs]) => untilMs > timeMs)
  const value = JSON.stringify([...kept, [request, timeMs + RECEIPT_EPOCH_MS]])
  return { kind: 'new', writes: [{ partition: META_PARTITION, key, value }] }
}
