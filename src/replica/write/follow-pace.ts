/**
 * Decides whether this replica follows its leader closely enough for the local gateway to learn the outcome
 * of forwarded commands from the local log (docs/internals/design/writes-through-followers.md).
 */
import type { ReplicaId } from '../../base/ids.ts'
import type { Raft } from '../../raft/raft.ts'
import type { GroupOptions } from '../common/group-options.ts'

/**
 * If the WAL or the state machine stalls for this long, the replica counts as behind, because its log would show the outcome
 * of forwarded commands too late.
 */
const STALL_MS = 300
/** After the replica falls behind, `isCloseTo` returns false for this long. */
const PAUSE_MS = 1_000

/** `behindMs` is how long the local WAL or state machine has been stalled. */
type LocalStalls = { readonly behindMs: number }

export class FollowPace {
  readonly #raft: Raft
  readonly #options: Pick<GroupOptions, 'tickMs' | 'maxFollowLagEntries'>
  readonly #stalls: LocalStalls
  #pauseTicks = 0

  constructor(
    raft: Raft,
    options: Pick<GroupOptions, 'tickMs' | 'maxFollowLagEntries'>,
    stalls: LocalStalls,
  ) {
    this.#raft = raft
    this.#options = options
    this.#stalls = stalls
  }

  isCloseTo(leader: ReplicaId, term: number): boolean {
    const raft = this.#raft
    if (raft.role !== 'follower' || raft.leader !== leader || raft.term !== term) return false
    if (raft.isRepairing || this.#pauseTicks > 0) return false
    // Until it applies an entry of this term, the replica may not know the leader's commit index.
    if (raft.termAt(raft.appliedIndex) !== term) return false
    return raft.commit - raft.appliedIndex <= this.#options.maxFollowLagEntries
  }

  /**
   * Call when the leader reports that this replica is behind, or when the local WAL or state machine stalls.
   */
  fellBehind(): void {
    this.#pauseTicks = Math.ceil(PAUSE_MS / this.#options.tickMs)
  }

  tick(): void {
    if (this.#pauseTicks > 0) this.#pauseTicks -= 1
    if (this.#stalls.behindMs >= STALL_MS) this.fellBehind()
  }
}
