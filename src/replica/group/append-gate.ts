/**
 * Flow control for a follower: decides whether an append from the leader reaches Raft now, later or never. It protects the
 * follower's memory and disk space. The leader resends what was dropped.
 */
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { Append } from '../../raft/message.ts'
import type { Raft } from '../../raft/raft.ts'
import { HeldAppends } from '../catch-up/held-appends.ts'
import type { GroupOptions } from '../common/group-options.ts'
import type { SpaceGate } from '../common/space-gate.ts'
import type { GroupHooks, GroupParts } from './group-parts.ts'

/**
 * Limits the memory of a follower that is catching up. It delays the leader's appends while its unapplied entries take more than
 * this factor times `logBytesMax`, because it cannot compact them before it has applied them.
 */
const CATCH_UP_BACKLOG_FACTOR = 2

type Context = {
  readonly id: GroupId
  readonly raft: Raft
  readonly space: SpaceGate | undefined
  readonly parts: Pick<GroupParts<unknown, unknown>, 'compactor' | 'history'> & {
    readonly applier: { readonly queuedEntries: number }
  }
  readonly failures: { readonly isLogOutgrown: boolean }
  readonly hooks: Pick<GroupHooks, 'isFit' | 'isSpilling' | 'schedule'>
}

export class AppendGate {
  readonly #context: Context
  readonly #held: HeldAppends

  constructor(context: Context, options: Pick<GroupOptions, 'logBytesMax' | 'maxInflightBytes'>) {
    this.#context = context
    const {
      hooks,
      parts: { compactor },
    } = context
    const backlogBytesMax = CATCH_UP_BACKLOG_FACTOR * options.logBytesMax
    this.#held = new HeldAppends(2 * options.maxInflightBytes, () =>
      hooks.isFit() ? compactor.isFull || this.#hasBacklogOver(backlogBytesMax) : compactor.isOverflowing,
    )
  }

  /** The disk is too full for this group's entries. */
  get isPaused(): boolean {
    return this.#context.space?.isPaused(this.#context.id) === true
  }

  step(append: Append): void {
    if (!this.#held.hold(append)) this.#deliver(append)
  }

  /** Delivers the delayed appends, as far as the backlog allows. */
  release(): void {
    for (let append = this.#held.release(); append !== null; append = this.#held.release()) {
      // The log has changed since the host checked the message. A real conflict recurs when the leader resends it.
      if (this.#context.raft.findConflict(append) === null) this.#deliver(append)
    }
  }

  peerRestarted(peer: ReplicaId): void {
    this.#held.discardFrom(peer)
  }

  #deliver(append: Append): void {
    if (append.entries.length > 0 && this.#refusesEntries) return
    this.#context.raft.step(append)
    this.#context.hooks.schedule()
  }

  /**
   * Whether this follower drops appends, and so counts towards no commit. A replica under repair does so if it has no space for
   * more entries, or has lost earlier ones: no peer could apply the new entries from its copy. It still grants votes, because
   * the candidate must have the lost entries, and only a leader can repair it.
   */
  get #refusesEntries(): boolean {
    if (this.isPaused || this.#isBacklogged) return true
    const { hooks, parts, failures } = this.#context
    if (!hooks.isSpilling()) return false
    return parts.history.hasLostPinned || (parts.history.isEnabled && failures.isLogOutgrown)
  }

  /** The entries that wait for apply or for a running compaction fill half of the spare memory. */
  get #isBacklogged(): boolean {
    const { space, raft, hooks, parts } = this.#context
    const bytesMax = (space?.workingMemory.entryBytesMax() ?? Number.POSITIVE_INFINITY) / 2
    if (!hooks.isFit() || raft.logBytes <= bytesMax) return false
    return parts.compactor.isFull || this.#hasBacklogOver(bytesMax)
  }

  #hasBacklogOver(bytes: number): boolean {
    const { raft, parts } = this.#context
    if (raft.logBytes <= bytes || parts.applier.queuedEntries === 0) return false
    return raft.status().unappliedBytes > bytes
  }
}
