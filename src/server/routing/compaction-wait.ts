/**
 * On a full disk, a command that rewrites values waits for a compaction (docs/operations/disk-space.md), which can outlast the request
 * timeout. Such a write, and the writes queued behind it on its connection, get more time.
 */
import type { Operation } from './operation.ts'
import type { WriteLane } from './write-lane.ts'

/** The longest wait beyond the request timeout. */
const COMPACTION_WAIT_MS_MAX = 50_000

/** `due`: past their deadline, the oldest first. After its wait, an operation has `timeoutMs` to finish. */
export function extendCompactionWaits<Command, Reply>(
  due: readonly Operation<Command, Reply>[],
  nowMs: number,
  timeoutMs: number,
): void {
  const lanes = new Set<WriteLane | null>()
  for (const operation of due) {
    const { lane, awaitsCompaction, deadlineMs } = operation
    if (!awaitsCompaction && (lane === null || !lanes.has(lane))) continue
    lanes.add(lane)
    operation.extendTo(Math.min(nowMs + timeoutMs, deadlineMs + COMPACTION_WAIT_MS_MAX))
  }
}
