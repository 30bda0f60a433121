/**
 * Relates the time of a restore to an archive whose clock has jumped (docs/internals/design/log-archive.md#clock-jumps).
 *
 * A restore finds its time by binary search, which needs ascending times. The archiver therefore marks each jump, and a restore
 * searches one span between two jumps at a time.
 */
import { STEP_TOLERANCE_MS } from '../../../replica/transport/logical-clock.ts'
import type { Archive, Bounds } from '../format/archive.ts'
import type { ArchiveHeader, StoredHeader } from '../format/archive-object.ts'

/** The reason of a chain that begins because the previous one starts in the future. Archives store this text. */
export const CLOCK_SET_BACK_REASON = 'the clock was set back'
const SOLE_NODE_TOLERANCE_MS = 1_000
/** How many objects of an earlier release a restore examines for the correction of a jump. */
const EXAMINED_OBJECTS_MAX = 1_000

/** The objects between two jumps, and the times through which the clock ran meanwhile. */
export type ClockSpan = Bounds & {
  readonly fromMs: number
  readonly untilMs: number
  /** The first known time after the span: the start of the next span, or the present. */
  readonly nextMs: number
}

/** The largest difference between two times that is no jump. The clocks of several nodes never agree exactly. */
export function jumpToleranceMs({ nodes }: Pick<ArchiveHeader, 'nodes'>): number {
  return nodes === 1 ? SOLE_NODE_TOLERANCE_MS : STEP_TOLERANCE_MS
}

/**
 * Whether the clock has jumped since `head` was written. `stepMs` is its movement against the monotonic clock since the last
 * round, or null in an archiver's first round.
 */
export async function hasClockJumped(
  archive: Archive,
  head: StoredHeader,
  nowMs: number,
  stepMs: number | null,
): Promise<boolean> {
  if (Math.max(head.latestMs - nowMs, Math.abs(stepMs ?? 0)) > jumpToleranceMs(head)) return true
  // Downtime looks like a forward jump. It counts as one only if it may have corrected the last, backward jump.
  const { clockJump = 0 } = head
  if (stepMs !== null || clockJump <= 1) return false
  const [before, after] = [await archive.intactHeader(clockJump - 1), await archive.intactHeader(clockJump)]
  const setBackMs =
    before === null || after === null ? 0 : Math.max(before.timeMs, after.idleUntilMs) - after.timeMs
  return setBackMs > 0 && nowMs - head.timeMs >= setBackMs / 2
}

/**
 * The spans that can serve a restore to `atMs`, the best first. Of those that include the time, the newest is the best, because
 * it omits no write. They are followed by the spans that end before it.
 */
export async function spansFor(
  archive: Archive,
  bounds: Bounds,
  atMs: number,
  nowMs: number,
): Promise<readonly ClockSpan[]> {
  const spans: ClockSpan[] = []
  let next: StoredHeader | null = null
  for (let last = bounds.last; last >= bounds.first;) {
    const end = await archive.findLast({ ...bounds, last }, () => true)
    if (end === null) break
    const first = Math.max(bounds.first, end.clockJump ?? 0)
    const start = first === end.clockJump ? await archive.intactHeader(first) : null
    const untilMs =
      last === bounds.last ? Number.POSITIVE_INFINITY : Math.max(end.timeMs, next?.idleUntilMs ?? 0)
    spans.push({ first, last, fromMs: start?.latestMs ?? 0, untilMs, nextMs: next?.timeMs ?? nowMs })
    next = start
    last = first - 1
  }
  if (atMs === Number.POSITIVE_INFINITY) return spans
  const reachMs = ({ untilMs }: ClockSpan): number => Math.min(untilMs, atMs)
  return spans.filter(({ fromMs }) => fromMs <= atMs).sort((left, right) => reachMs(right) - reachMs(left))
}

/** The last object within `bounds` that was written by `atMs`. */
export async function lastObjectAt(
  archive: Archive,
  bounds: Bounds,
  atMs: number,
): Promise<StoredHeader | null> {
  const byEntries = await archive.findLast(bounds, ({ latestMs }) => latestMs <= atMs)
  if (byEntries?.clockJump !== undefined) return byEntries
  // Before release 0.9, entries kept the highest time that the clock had ever shown. If an entry is dated after the start of a
  // later round, only the times of the rounds are right.
  const later = { ...bounds, first: (byEntries?.sequence ?? bounds.first - 1) + 2 }
  const byRounds = await archive.findLast(later, ({ timeMs }) => timeMs <= atMs)
  return byRounds !== null && hasEntriesAhead(byRounds) ? byRounds : byEntries
}

/** Whether the object after `point` may hold writes from before `atMs` that are dated after it. */
export async function hasMisdatedWrites(
  archive: Archive,
  span: ClockSpan,
  point: StoredHeader,
  atMs: number,
): Promise<boolean> {
  const next = point.sequence < span.last ? await archive.intactHeader(point.sequence + 1) : null
  if (next === null || next.latestMs <= atMs) return false
  const toleranceMs = jumpToleranceMs(next)
  if (hasEntriesAhead(next) || (atMs <= span.nextMs && next.timeMs - span.nextMs > toleranceMs)) return true
  if (next.clockJump !== undefined || next.timeMs - atMs <= toleranceMs) return false
  // Before release 0.9, a forward jump looks like an idle period. Only its correction shows: the times of the rounds then stall.
  const last = Math.min(span.last, next.sequence + EXAMINED_OBJECTS_MAX)
  for (let previous = next, sequence = next.sequence + 1; sequence <= last; sequence++) {
    const header = await archive.intactHeader(sequence)
    if (header === null) continue
    const isIdleEarlier = header.idleUntilMs > 0 && previous.timeMs - header.idleUntilMs > toleranceMs
    if (isIdleEarlier || header.timeMs === previous.timeMs)
      return previous.timeMs - next.timeMs < next.timeMs - point.timeMs
    previous = header
  }
  return false
}

function hasEntriesAhead(header: ArchiveHeader): boolean {
  return header.clockJump === undefined && header.latestMs - header.timeMs > jumpToleranceMs(header)
}
