/**
 * Measures how long each replica has had uncommitted entries without its commit index advancing. An idle group is not
 * stalled. The measurement starts at the first sample that shows the stall, so it errs on the short side.
 */
import type { GroupId } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import type { RaftStatus } from '../../raft/raft.ts'

export class CommitProgress {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #waiting = new Map<GroupId, { readonly commit: number; readonly sinceMs: number }>()

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  /**
   * Records a sample and returns the duration of the stall; 0 if there is none. A replica that is receiving a snapshot is not
   * stalled: its commit index cannot advance until it installs the snapshot, which replaces its uncommitted entries.
   */
  stalledMs(
    group: GroupId,
    { commit, lastIndex }: Pick<RaftStatus, 'commit' | 'lastIndex'>,
    isReceivingSnapshot: boolean,
  ): number {
    const nowMs = this.#clock.monotonicMs()
    const waiting = this.#waiting.get(group)
    if (lastIndex <= commit || isReceivingSnapshot) this.#waiting.delete(group)
    else if (waiting?.commit !== commit) this.#waiting.set(group, { commit, sinceMs: nowMs })
    else return Math.round(nowMs - waiting.sinceMs)
    return 0
  }
}
