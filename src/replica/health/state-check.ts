/**
 * A replica's part in the state check: decides when a check is due, publishes the replica's digest, and acts on the result
 * of comparing the digests.
 *
 * Failure model: a state that a majority contradicts is rebuilt from a snapshot. If no majority agrees, the replica
 * stops.
 */
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { LogIndex } from '../../base/log-entry.ts'
import type { Logger } from '../../env/logger.ts'
import type { Raft } from '../../raft/raft.ts'
import { DivergenceDetector, type Verdict } from './divergence-detector.ts'

export type StateCheckCallbacks = {
  /** Publishes this replica's digest to its peers. */
  readonly onDigest: (index: LogIndex, digest: string) => void
  /** `isOurs`: this replica is in the minority. */
  readonly onDivergence: (reason: string, isOurs: boolean) => void
}

export class StateCheck {
  readonly #group: GroupId
  readonly #raft: Raft
  readonly #logger: Logger
  readonly #callbacks: StateCheckCallbacks
  readonly #detector = new DivergenceDetector()
  #lastIndex: LogIndex | null = null
  /** This replica's digest at its latest check entry. */
  latest: { readonly index: LogIndex; readonly digest: string } | null = null

  constructor(group: GroupId, raft: Raft, logger: Logger, callbacks: StateCheckCallbacks) {
    this.#group = group
    this.#raft = raft
    this.#logger = logger
    this.#callbacks = callbacks
  }

  /** Whether anything was applied since the last check. */
  isDue(applied: LogIndex): boolean {
    return applied !== this.#lastIndex
  }

  /** A restarted peer may have a diverged state, so a check is due even if nothing was applied. */
  peerRestarted(): void {
    this.#lastIndex = null
  }

  /** Records this replica's digest for the check entry at `index`. */
  takeOwn(index: LogIndex, digest: string): void {
    this.#lastIndex = index
    this.latest = { index, digest }
    this.record(index, this.#raft.id, digest)
    this.#callbacks.onDigest(index, digest)
  }

  record(index: LogIndex, from: ReplicaId, digest: string): void {
    const verdict = this.#detector.record(index, from, digest, this.#raft.status().membership.voters)
    if (verdict !== null) this.#onVerdict(verdict)
  }

  #onVerdict(verdict: Verdict): void {
    if (verdict.kind === 'agreed') return
    if (verdict.kind === 'undecidable') {
      const reason = `the replicas' states differ at index ${verdict.index} and no majority agrees`
      this.#callbacks.onDivergence(reason, false)
      return
    }
    this.#logger.error('replica states have diverged', { group: this.#group, ...verdict })
    if (!verdict.minority.includes(this.#raft.id)) {
      // The diverged replica needs a majority's digests, and may have missed them while starting. Repeat the check.
      this.#lastIndex = null
      return
    }
    this.#callbacks.onDivergence(
      `this replica's state differs from the majority's at index ${verdict.index}`,
      true,
    )
  }
}
