/**
 * Holds back the rebuild of an index with many dead rows until it is this node's turn among the replicas (rebuild-turns.ts).
 * The gate has at most one request, and makes a new one for each rebuild, so that the turn passes on in between.
 */
import type { ByteString } from '../../../base/bytes.ts'
import type { Tracked } from './tracked-indexes.ts'

/** A request without a grant after this many polls (five seconds) is waiting for another replica. */
const ANSWER_POLLS = 20

export type RebuildRequest = { readonly number: number; readonly shard: ByteString }

type Pending = { readonly tracked: Tracked; readonly place: string; polls: number; isGranted: boolean }

export class RebuildGate {
  #pending: Pending | null = null
  #number = 0
  /** Until the first `exchange`, nobody answers requests, and every rebuild is granted. */
  #isAttended = false

  /** Grants the request with this number, if it is still the current one. Returns the current request. */
  exchange(granted: number | null): RebuildRequest | null {
    this.#isAttended = true
    if (this.#pending === null) return null
    this.#pending.isGranted ||= granted === this.#number
    return { number: this.#number, shard: this.#pending.tracked.shard }
  }

  /** Call once per poll, with the shards that are able to build, in the order of their turns. */
  poll(shards: readonly Tracked[]): void {
    const pending = this.#pending
    if (
      pending !== null &&
      shards.includes(pending.tracked) &&
      needsRebuild(pending.tracked, pending.place)
    ) {
      pending.polls += 1
      return
    }
    this.#pending = null
    for (const tracked of shards) {
      const place = [...tracked.ready.keys()].find((one) => needsRebuild(tracked, one))
      if (place === undefined) continue
      this.#pending = { tracked, place, polls: 0, isGranted: false }
      this.#number += 1
      return
    }
  }

  /** `requested`: a grant may arrive at any moment. `deferred`: the wait may be long, so the index should be extended meanwhile. */
  stateOf(tracked: Tracked, place: string): 'granted' | 'requested' | 'deferred' {
    if (!this.#isAttended || (this.#isFor(tracked, place) && this.#pending?.isGranted)) return 'granted'
    return (this.#pending?.polls ?? 0) < ANSWER_POLLS ? 'requested' : 'deferred'
  }

  /** Call when a rebuild has ended, whatever its outcome. */
  release(tracked: Tracked, place: string): void {
    if (this.#isFor(tracked, place)) this.#pending = null
  }

  #isFor(tracked: Tracked, place: string): boolean {
    return this.#pending?.tracked === tracked && this.#pending.place === place
  }
}

function needsRebuild({ ready, view }: Tracked, place: string): boolean {
  return !view.isCorrupt && ready.get(place)?.index.hasManyDeadRows === true
}
