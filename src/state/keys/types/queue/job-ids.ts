/**
 * The IDs that clients see. From cluster version 6, an ID combines a position that is unique in a slot with that slot, so data
 * groups need no coordination. It fits a signed 64-bit integer.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import { SLOT_COUNT } from '../../../../base/ids.ts'

/** The positions of such IDs are multiples of this step, which frees four of the slot's 14 bits. */
export const ID_STEP = 16
const SCALE = BigInt(SLOT_COUNT / ID_STEP)
/** Keeps an ID with a slot above every ID without one, whatever the clock says. */
const POSITION_MIN = 2 ** 44

export type JobId = {
  /** The key of the job in its queue. */
  readonly id: number
  /** 1 + the slot of the queue at the time of adding. 0 below cluster version 6. */
  readonly idSuffix: number
}

/** The first position from `position` on that an ID with a slot can have. */
export function alignId(position: number): number {
  return Math.max(POSITION_MIN, Math.ceil(position / ID_STEP) * ID_STEP)
}

export function formatId({ id, idSuffix }: JobId): ByteString {
  return String(idSuffix === 0 ? id : BigInt(id) * SCALE + BigInt(idSuffix - 1))
}

/** Text that is not an ID gets the ID 0, which no job has. */
export function parseId(text: ByteString): JobId {
  const value = /^[1-9]\d{0,18}$/.test(text) ? BigInt(text) : 0n
  if (value <= Number.MAX_SAFE_INTEGER) return { id: Number(value), idSuffix: 0 }
  const slot = value % BigInt(SLOT_COUNT)
  const id = Number((value - slot) / SCALE)
  return Number.isSafeInteger(id + ID_STEP) ? { id, idSuffix: Number(slot) + 1 } : { id: 0, idSuffix: 0 }
}
