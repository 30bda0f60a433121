/**
 * What a commit queue knows of the shards that it is writing: which round is executing on each, and which commands are in flight.
 * It decides when a frame may start. A shard that is idle has no state.
 */

import type { ByteString } from '../../../base/bytes.ts'
import type { FrameShard } from '../frames/frame.ts'

/** The rows of the commands in flight are sent with each later round, so their size is bounded. */
const PENDING_BYTES_MAX = 1024 * 1024

/** A command in flight that writes the shard. */
export type PendingWrite = {
  readonly shard: ByteString
  readonly round: object
  /** The `revision` of its frames. */
  readonly revision: string
  readonly batches: readonly ByteString[]
  /** The sequence that its first batch must get. Null if it has read nothing of the shard, and so applies at any. */
  readonly sequence: number | null
  /** Set if a later command may follow it. */
  readonly id: string | undefined
}

/** `isBroken`: one of the pending writes has failed, so the shard will refuse the later ones too. */
type State = { executing: object | null; pending: PendingWrite[]; isBroken: boolean }

export class ShardStates {
  readonly #states = new Map<ByteString, State>()

  executingOn(shard: ByteString): object | null {
    return this.#states.get(shard)?.executing ?? null
  }

  pendingOn(shard: ByteString): readonly PendingWrite[] {
    return this.#states.get(shard)?.pending ?? []
  }

  /** Whether a frame may use the shard in `round`, if at most `roundsMax` rounds may be in flight there. */
  admits({ shard, reads, revision }: FrameShard, round: object | undefined, roundsMax: number): boolean {
    const state = this.#states.get(shard)
    if (state === undefined) return true
    const { executing, pending, isBroken } = state
    if (executing !== null && executing !== round) return false
    if (pending.length === 0) return true
    // Writes that read nothing depend on no order. A reader could not predict their sequences, so it waits for them.
    if (pending.every(({ sequence }) => sequence === null)) return reads === null
    if (isBroken || roundsMax === 1 || new Set(pending.map((write) => write.round)).size >= roundsMax)
      return false
    let bytes = 0
    for (const { batches } of pending) for (const { length } of batches) bytes += length
    return (
      bytes <= PENDING_BYTES_MAX &&
      pending.every((write) => write.id !== undefined && write.revision === revision)
    )
  }

  beginExecution(shard: ByteString, round: object): void {
    const state = this.#states.get(shard)
    if (state === undefined) this.#states.set(shard, { executing: round, pending: [], isBroken: false })
    else state.executing = round
  }

  endExecution(shard: ByteString): void {
    const state = this.#states.get(shard) as State
    state.executing = null
    if (state.pending.length === 0) this.#states.delete(shard)
  }

  /** Call while the write's round is executing. */
  addWrite(write: PendingWrite): void {
    this.#states.get(write.shard)?.pending.push(write)
  }

  /** Later rounds may assume a write only if all writes before it were applied, so a failure breaks the shard until it has none in flight. */
  endWrite(write: PendingWrite, isApplied: boolean): void {
    const state = this.#states.get(write.shard)
    if (state === undefined) return
    // Replies can arrive out of order. An applied write implies that the writes which it follows were applied too.
    const at = state.pending.indexOf(write)
    if (at >= 0 && isApplied && write.sequence !== null) state.pending.splice(0, at + 1)
    else if (at >= 0) state.pending.splice(at, 1)
    // A round that is executing has assumed the failed write too.
    state.isBroken ||= !isApplied
    if (state.executing === null && state.pending.length === 0) this.#states.delete(write.shard)
  }
}
