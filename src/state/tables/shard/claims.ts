/**
 * The leases of starving transactions on what they have read of a shard (docs/internals/formats/tables.md, "Claims"). Pure.
 * Only releases up to 0.11 take claims, but their log entries must still apply unchanged.
 * A write waits only for the claims of older transactions, so none can deadlock and the oldest commits. Correctness needs no claim.
 */
import type { ByteString } from '../../../base/bytes.ts'
import type { ShardRecords } from '../../../base/shard.ts'
import { affectsReads, type Reads } from './predicates.ts'
import { CHECKED_BYTES_MAX, rowsOfBatches } from './written-keys.ts'

export const CLAIMS_KEY: ByteString = 'c'
/** Every write parses the record, so the youngest claims beyond this size are dropped. */
const RECORD_BYTES_MAX = 64 * 1024

/** `ticket` is the time at which the transaction began. */
export type Claim = {
  readonly owner: number
  readonly ticket: number
  readonly leaseMs: number
  readonly reads?: Reads
}
type Held = Required<Claim> & { readonly untilMs: number }

/** The longest lease among the claims for which the batches must wait, or 0. */
export function claimedMs(
  records: ShardRecords,
  stored: ByteString | null,
  own: Claim | undefined,
  batches: readonly ByteString[],
): number {
  if (stored === null) return 0
  const older = othersIn(records, stored, own).filter(
    (other) => own === undefined || compareAge(other, own) < 0,
  )
  if (older.length === 0) return 0
  const rows =
    batches.reduce((sum, { length }) => sum + length, 0) > CHECKED_BYTES_MAX ? 'any' : rowsOfBatches(batches)
  return Math.max(
    ...older.map(({ reads, leaseMs }) => (rows === 'any' || affectsReads(reads, rows) ? leaseMs : 0)),
  )
}

/** Replaces the owner's claim, or removes it if `own` has no reads. Also removes expired claims. */
export function updateClaims(records: ShardRecords, stored: ByteString | null, own: Claim | undefined): void {
  if (stored === null && own === undefined) return
  const added = own?.reads === undefined ? [] : [{ ...own, untilMs: records.timeMs + own.leaseMs }]
  let list = ''
  for (const claim of [...othersIn(records, stored, own), ...added].sort(compareAge))
    if (list.length < RECORD_BYTES_MAX) list += `,${JSON.stringify(claim)}`
  const record = list === '' ? null : `[${list.slice(1)}]`
  if (record !== stored) records.write(CLAIMS_KEY, record, stored)
}

function othersIn({ timeMs }: ShardRecords, stored: ByteString | null, own: Claim | undefined): Held[] {
  if (stored === null) return []
  return (JSON.parse(stored) as Held[]).filter(
    ({ owner, untilMs }) => owner !== own?.owner && timeMs < untilMs,
  )
}

function compareAge(left: Claim, right: Claim): number {
  return left.ticket - right.ticket || left.owner - right.owner
}
