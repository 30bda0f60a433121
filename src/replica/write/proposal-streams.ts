/**
 * The leader's record of the commands that other nodes' gateways have forwarded, so that each stream position
 * is accepted only once (docs/internals/design/writes-through-followers.md). A stream belongs to one
 * term, so this state is not needed after a restart.
 */
import type { ReplicaId } from '../../base/ids.ts'
import type { Term } from '../../base/log-entry.ts'

/** Identifies the sequence in which a gateway numbers its commands for one leader and term. */
export type StreamId = {
  readonly gateway: ReplicaId
  readonly incarnation: number
  readonly term: number
  readonly stream: number
}

/**
 * `bytes` estimates the command's size in the log. A null command was abandoned by its sender and leaves its
 * position empty.
 */
export type SizedCommand<Command> = { readonly command: Command | null; readonly bytes: number }

/**
 * Why a stream was permanently closed. `behind` means that the gateway's replica lags, so the gateway should not wait for
 * its own log to show the outcome of commands.
 */
export type ClosedBy = 'overloaded' | 'unhealthy' | 'behind'

/**
 * `next` is the first position not yet accepted. `refused` means that this leader will never accept the
 * stream.
 */
export type Taken =
  | { readonly kind: 'taken'; readonly next: number; readonly closedBy: ClosedBy | null }
  | { readonly kind: 'refused' }

type Newest = {
  readonly incarnation: number
  readonly stream: number
  next: number
  closedBy: ClosedBy | null
}

export const REFUSED: Taken = { kind: 'refused' }

export class ProposalStreams {
  readonly #newest = new Map<ReplicaId, Newest>()

  /**
   * Accepts `count` commands starting at position `first`, skipping those accepted before. `take(at)` accepts
   * the command at offset `at`, or returns why it cannot.
   */
  accept(
    term: Term,
    id: StreamId,
    first: number,
    count: number,
    take: (at: number) => ClosedBy | null,
  ): Taken {
    if (id.term !== term) return REFUSED
    const newest = this.#find(id)
    if (newest === null) return REFUSED
    // After a gap, accept nothing: an earlier message was lost and will be resent first.
    if (first <= newest.next) {
      for (let at = newest.next - first; at < count && newest.closedBy === null; at++) {
        newest.closedBy = take(at)
        if (newest.closedBy === null) newest.next += 1
      }
    }
    return { kind: 'taken', next: newest.next, closedBy: newest.closedBy }
  }

  /** Returns null if the leader knows a newer stream from the same gateway. */
  #find({ gateway, incarnation, stream }: StreamId): Newest | null {
    const known = this.#newest.get(gateway)
    if (known !== undefined) {
      if (known.incarnation === incarnation && known.stream === stream) return known
      const isNewer =
        incarnation > known.incarnation || (incarnation === known.incarnation && stream > known.stream)
      if (!isNewer) return null
    }
    const newest = { incarnation, stream, next: 1, closedBy: null }
    this.#newest.set(gateway, newest)
    return newest
  }
}
