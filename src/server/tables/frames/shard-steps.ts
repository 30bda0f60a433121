/**
 * Builds guarded writes (state/tables/shard/guarded-write.ts), and sends those that do not pass through a commit queue: the ones
 * that only read or record a receipt, and the few that change a whole shard, such as a truncation.
 *
 * Failure model: rejects with a `StorageError`. Nothing was written unless it is `outcomeUnknown`.
 */

import { serialOf } from '../../../base/buckets.ts'
import type { ByteString } from '../../../base/bytes.ts'
import type { Clock } from '../../../env/clock.ts'
import { type Tables, tableWithId } from '../../../state/tables/catalog/tables.ts'
import {
  type EncodedBatch,
  encodeRecordBatch,
  insertedRowsOf,
  type RecordBatch,
} from '../../../state/tables/columns/record-batch.ts'
import { ShardStep } from '../../../state/tables/shard/execute-shard.ts'
import {
  type GuardedOutcome,
  parseGuardedOutcome,
  type WriteGuards,
} from '../../../state/tables/shard/guarded-write.ts'
import type { RequestTag } from '../../../state/tables/shard/request-receipts.ts'
import { RECEIPT_EPOCH_MS } from '../../../state/tables/shard/request-receipts.ts'
import { parseShardId } from '../../../state/tables/shard/shard-records.ts'
import { CHECKED_RECORDS_MAX } from '../../../state/tables/shard/written-keys.ts'
import type { ShardRouter } from '../shards/shard-router.ts'
import type { FrameShard, Receipt } from './frame.ts'

export type ShardWrite = {
  readonly shard: ByteString
  readonly batches: readonly (RecordBatch | EncodedBatch)[]
  readonly guards: WriteGuards
}

type Router = Pick<ShardRouter, 'ask'>

/** A write without batches has no keys to compare, so any field ID serves. */
const NO_KEY_FIELD = 0

export function stepOf({ shard, batches, guards }: ShardWrite): {
  readonly shard: ByteString
  readonly args: readonly ByteString[]
} {
  const inserted = batches.reduce((sum, batch) => sum + insertedRowsOf(batch), 0)
  return {
    shard,
    args: [
      ShardStep.guardedWrite,
      String(inserted),
      JSON.stringify(guards),
      ...batches.map(encodeRecordBatch),
    ],
  }
}

/**
 * Proposes a write beside the commit queue, whose rounds in flight the shard will then refuse and the queue repeat. It is for
 * rare writes, so it waits for no reservation.
 */
export async function writeDirectly(router: Router, write: ShardWrite): Promise<GuardedOutcome> {
  const { args } = stepOf({ ...write, guards: { ...write.guards, ignoresReservation: true } })
  return parseGuardedOutcome(await router.ask(write.shard, args, true))
}

/** Returns the receipt of a request under the first of its tags that has one, or null. */
export async function findReceipt(
  router: Router,
  shard: ByteString,
  tags: readonly RequestTag[],
): Promise<Receipt | null> {
  for (const tag of tags) {
    // A shard answers a retry before it checks for conflicts. A new request always conflicts here, so it stores nothing.
    const guards = {
      request: { ...tag, result: 0 },
      unchangedSince: -CHECKED_RECORDS_MAX,
      watches: 'all',
    } as const
    const receipt = await earlierReceipt(router, shard, guards)
    if (receipt !== null) return receipt
  }
  return null
}

/**
 * Records `note` as the outcome of a frame that has written nothing. Returns the receipts of an earlier attempt instead, if one was
 * applied. The receipt in the first shard is lost if its table has been dropped and created again since. So if that table is new, this
 * also searches the older ones.
 */
export async function recordOutcome(
  {
    router,
    clock,
    catalog,
  }: { readonly router: Router; readonly clock: Clock; readonly catalog: { readonly known: Tables } },
  [first, ...others]: readonly FrameShard[],
  note: ByteString,
): Promise<Receipt[]> {
  const tag = first?.receipts[0]
  if (first === undefined || tag === undefined) return []
  const idOf = ({ shard }: FrameShard): number => parseShardId(shard).collection
  const createdMs = tableWithId(catalog.known, idOf(first))?.createdMs ?? 0
  const isNew = clock.wallMs() - createdMs < 2 * RECEIPT_EPOCH_MS
  const older = isNew ? others.filter((one) => serialOf(idOf(one)) < serialOf(idOf(first))) : []
  const found = await Promise.all(older.map(({ shard, receipts }) => findReceipt(router, shard, receipts)))
  const isApplied = found.some((receipt) => receipt !== null)
  // A new request stores its receipt here, so that no delayed attempt of it can apply.
  const guards = { request: { ...tag, result: 0 }, note }
  const receipts = isApplied ? found : [await earlierReceipt(router, first.shard, guards)]
  return receipts.filter((receipt) => receipt !== null)
}

async function earlierReceipt(
  router: Router,
  shard: ByteString,
  guards: Omit<WriteGuards, 'keyField'>,
): Promise<Receipt | null> {
  const outcome = await writeDirectly(router, {
    shard,
    batches: [],
    guards: { keyField: NO_KEY_FIELD, ...guards },
  })
  return outcome.kind === 'duplicate' ? receiptOf(outcome) : null
}

export function receiptOf(outcome: GuardedOutcome): Receipt | null {
  return 'time' in outcome ? { time: outcome.time, result: outcome.result, note: outcome.note ?? '' } : null
}
