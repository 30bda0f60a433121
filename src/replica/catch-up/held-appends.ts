/**
 * Bounds the memory of a follower that is catching up. A leader can send old entries faster than a follower applies and
 * compacts them, so the follower delays those appends until its backlog has shrunk. The missing acknowledgements then close the
 * leader's in-flight window. Dropping the appends instead would make the leader send the whole window again.
 *
 * Raft tolerates delayed and lost messages, so holding or discarding an append is always safe.
 */
import type { ReplicaId } from '../../base/ids.ts'
import { payloadBytes } from '../../base/log-entry.ts'
import type { Append } from '../../raft/message.ts'

export class HeldAppends {
  readonly #bytesMax: number
  readonly #isBacklogged: () => boolean
  /** In order of arrival, all from the same term. */
  #held: Append[] = []
  #bytes = 0

  /** Further appends are dropped while `bytesMax` are held. `isBacklogged` must end without any further message. */
  constructor(bytesMax: number, isBacklogged: () => boolean) {
    this.#bytesMax = bytesMax
    this.#isBacklogged = isBacklogged
  }

  /** Takes the append, or returns false if the caller must process it now. */
  hold(append: Append): boolean {
    const newest = this.#held.at(-1)
    if (newest !== undefined && append.term < newest.term) return false
    if (newest !== undefined && append.term > newest.term) this.discardFrom(newest.from)
    if (this.#held.length === 0) {
      // Only entries that are already committed may wait, because no client waits for their acknowledgement.
      const isOld = append.entries.length > 0 && append.previous.index + append.entries.length < append.commit
      if (!isOld || !this.#isBacklogged()) return false
    } else if (newest?.entries.length === 0) {
      // The leader sends an empty append after every heartbeat. Any later append supersedes it.
      this.#held.pop()
    }
    if (this.#bytes > this.#bytesMax) return true
    this.#held.push(append)
    this.#bytes += payloadBytes(append.entries)
    return true
  }

  /** Returns the oldest append, or null if there is none or the backlog is still too large. */
  release(): Append | null {
    if (this.#held.length === 0 || this.#isBacklogged()) return null
    const append = this.#held.shift() as Append
    this.#bytes -= payloadBytes(append.entries)
    return append
  }

  /** Call when the peer has restarted, because Raft must see no further message of its old process. */
  discardFrom(peer: ReplicaId): void {
    if (this.#held[0]?.from !== peer) return
    this.#held = []
    this.#bytes = 0
  }
}
