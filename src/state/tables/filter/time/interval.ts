/** ISO 8601 durations, as in `created + INTERVAL 'P1M2DT3H'`. As in Milvus, the arithmetic uses the UTC calendar. */

export type Interval = { readonly months: number; readonly microseconds: bigint }

const SHAPE =
  /^P(?!$)(?:(\d+)Y)?(?:(\d+)M)?(?:(\d+)W)?(?:(\d+)D)?(?:T(?!$)(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)S)?)?$/
const DAY_SECONDS = 86_400
/** The maximum length of an interval, which is the range of a Timestamptz. Longer intervals could overflow date arithmetic. */
const YEARS_MAX = 10_000
const DAY_MICROSECONDS = 86_400_000_000n

/** Returns null if the text is not a duration, or if it exceeds the range of a Timestamptz. */
export function parseInterval(text: string): Interval | null {
  const parts = SHAPE.exec(text.toUpperCase())
  if (parts === null) return null
  const part = (index: number): number => Number(parts[index] ?? 0)
  const months = part(1) * 12 + part(2)
  const seconds = (part(3) * 7 + part(4)) * DAY_SECONDS + part(5) * 3_600 + part(6) * 60 + part(7)
  if (months > YEARS_MAX * 12 || seconds > YEARS_MAX * 366 * DAY_SECONDS) return null
  return { months, microseconds: BigInt(seconds) * 1_000_000n }
}

export function negateInterval({ months, microseconds }: Interval): Interval {
  return { months: -months, microseconds: -microseconds }
}

/**
 * Adds an interval. Days beyond the end of a month carry into the next: 31 January plus one month is 3 March. Returns null
 * if the date is out of range.
 */
export function addInterval(instant: bigint, { months, microseconds }: Interval): bigint | null {
  if (months === 0) return instant + microseconds
  const timeOfDay = ((instant % DAY_MICROSECONDS) + DAY_MICROSECONDS) % DAY_MICROSECONDS
  // oxlint-disable-next-line no-restricted-globals -- only as a calendar
  const day = new Date(Number((instant - timeOfDay) / 1_000n))
  const dayMs = day.setUTCMonth(day.getUTCMonth() + months)
  return Number.isNaN(dayMs) ? null : BigInt(dayMs) * 1_000n + timeOfDay + microseconds
}
