/**
 * The records that make a retry of a catalog change safe (docs/internals/formats/collections.md, "Collection catalog"). Pure.
 *
 * - A receipt lets one change apply once. Without it, the retry of a rename would fail, and that of an alias switch could undo
 *   a later switch.
 * - An attempt fence serves a call that makes any number of changes. Once a retry has begun, the catalog refuses the changes of
 *   the call's earlier attempts, which could otherwise undo what the client does after the call.
 */
import { type MachineView, META_PARTITION, type Need, type Write } from '../../../base/machine.ts'
import { RECEIPT_EPOCH_MS } from '../shard/request-receipts.ts'
import { COLLECTIONS_KEY } from './catalog-records.ts'
import type { Attempt } from './change.ts'
import { readExisting } from './working-set.ts'

/** Receipts share 4,096 records, each of which drops its expired receipts when it is written. */
const BUCKET_CHARS = 3
/**
 * Fences share 256 records, each of which keeps its newest ones. They do not expire, because an attempt may validate a
 * constraint for hours.
 */
const FENCE_BUCKET_CHARS = 2
const BUCKET_FENCES_MAX = 64

type Receipt = readonly [request: string, untilMs: number]
type Fence = readonly [call: string, number: number]
type Admitted = { readonly kind: 'new'; readonly writes: readonly Write[] }

/** `request` is a hexadecimal digest. For a new request, `writes` store its receipt. */
export function lookUpChange(
  view: MachineView,
  request: string | undefined,
  timeMs: number,
): { readonly kind: 'duplicate' } | Admitted | Need {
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

/** Checks that no later attempt of the call has begun. For the first change of a retry, `writes` store its fence. */
export function lookUpAttempt(
  view: MachineView,
  attempt: Attempt | undefined,
): { readonly kind: 'superseded' } | Admitted | Need {
  if (attempt === undefined) return { kind: 'new', writes: [] }
  const { call, number } = attempt
  const key = `${COLLECTIONS_KEY}/f${call.slice(0, FENCE_BUCKET_CHARS)}`
  const found = readExisting(view, [key])
  if ('kind' in found) return found
  const fences = JSON.parse(found[0] ?? '[]') as readonly Fence[]
  const latest = fences.find(([id]) => id === call)?.[1] ?? 1
  if (number < latest) return { kind: 'superseded' }
  if (number === latest) return { kind: 'new', writes: [] }
  const kept = [...fences.filter(([id]) => id !== call), [call, number]].slice(-BUCKET_FENCES_MAX)
  return { kind: 'new', writes: [{ partition: META_PARTITION, key, value: JSON.stringify(kept) }] }
}
