/** Converts the times of a DUMP payload, which are wall times, to the logical times that records store. */
import { type HasClockOffset, toLogicalMs } from '../../../base/clock-offset.ts'
import type { PendingEntry } from '../types/stream/consumer-group.ts'

type ConsumerTimes = { readonly seenMs: number; readonly activeMs: number | null }

export function storedExpiry(expireMs: number | undefined, offset: HasClockOffset): number | undefined {
  return expireMs === undefined ? undefined : storedMs(expireMs, offset)
}

export function storedConsumer({ seenMs, activeMs }: ConsumerTimes, offset: HasClockOffset): ConsumerTimes {
  return { seenMs: storedMs(seenMs, offset), activeMs: activeMs === null ? null : storedMs(activeMs, offset) }
}

export function storedPending(pending: PendingEntry, offset: HasClockOffset): PendingEntry {
  return { ...pending, deliveredMs: storedMs(pending.deliveredMs, offset) }
}

function storedMs(wallMs: number, offset: HasClockOffset): number {
  return Math.min(toLogicalMs(wallMs, offset), Number.MAX_SAFE_INTEGER)
}
