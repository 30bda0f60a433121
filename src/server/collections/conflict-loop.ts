/**
 * Repeats a row write, commit or transaction until its shards accept it (collections/shard/guarded-write.ts).
 *
 * Failure model: rejects with what an attempt throws, or with `overloaded`, which means that nothing was written.
 */
import type { ByteString } from '../../base/bytes.ts'
import { storageError } from '../../base/errors/errors.ts'
import type { Refusal, WriteGuards } from '../../collections/shard/guarded-write.ts'
import { CHECKED_BYTES_MAX } from '../../collections/shard/written-keys.ts'
import { type Clock, sleep } from '../../env/clock.ts'
import { Latches, type Turn } from '../../env/latches.ts'
import type { Random } from '../../env/random.ts'

/** The conflicts after which a write queues for a reservation. */
const OPTIMISTIC_ATTEMPTS = 2
/** It restarts when the write reaches the head of its shard's queue, so a long queue that advances causes no timeouts. */
const CONFLICT_TIMEOUT_MS = 30_000
/** The lease on a reservation lasts this many times as long as the previous attempt took. */
const LEASE_FACTOR = 4
const LEASE_MS_MIN = 250
/** The maximum lease on a reservation, and also the longest that a write waits for the reservations of other writes. */
const LEASE_MS_MAX = 5_000
/** The claim of a transaction that needs longer may last this long, which is within the default deadline of clients. */
const CLAIM_MS_MAX = 10_000
const PAUSE_MS_MIN = 2
const PAUSE_MS_MAX = 100
/**
 * The read-modify-writes that a gateway has in flight for one collection. Replicas compare each with those that commit during
 * its attempt, so without a limit the cost of a write would grow with the number of callers.
 */
const WINDOW_WRITES = 64
const WINDOW_BYTES = CHECKED_BYTES_MAX / 2

type Waiting = { readonly bytes: number; readonly start: () => void }

/** `rows` names what the write changes, in any form that equal writes share. */
export type Footprint = {
  readonly collection: number
  readonly rows: readonly string[]
  readonly bytes: number
}
export type RetryGuards = Pick<WriteGuards, 'reserve' | 'ignoresReservation' | 'waitedMs'>
export type Attempted<Result> =
  { readonly result: Result } | { readonly refusal: Refusal; readonly shard: ByteString }

function leaseFor(attemptMs: number): number {
  return Math.min(LEASE_MS_MAX, LEASE_MS_MIN + Math.ceil(LEASE_FACTOR * attemptMs))
}

/** The lease for the next run of a callback. 0 if no lease would last long enough, so that writers do not wait in vain. */
export function claimFor(attemptMs: number): number {
  return attemptMs >= CLAIM_MS_MAX
    ? 0
    : Math.min(CLAIM_MS_MAX, Math.max(leaseFor(attemptMs), Math.ceil(1.5 * attemptMs)))
}

export class ConflictLoop {
  readonly #clock: Clock
  readonly #random: Random
  readonly #rows = new Latches()
  readonly #windows = new Map<number, { bytes: number; readonly waiting: Waiting[] }>()
  /** Writes that need a reservation run one at a time, because a shard holds only one. */
  readonly #reservations = new Latches()

  constructor({ clock, random }: { readonly clock: Clock; readonly random: Random }) {
    this.#clock = clock
    this.#random = random
  }

  /** Starts `write` after this gateway's earlier read-modify-writes of the same rows, and once the window has space. */
  admit<Result>(footprints: readonly Footprint[], write: () => Promise<Result>): Promise<Result> {
    const [first] = footprints
    if (first === undefined) return write()
    const names: string[] = []
    for (const { collection, rows } of footprints) for (const row of rows) names.push(`${collection} ${row}`)
    const bytes = footprints.reduce((sum, one) => sum + one.bytes, WINDOW_BYTES / WINDOW_WRITES)
    return this.#rows.run(names, () => this.#inWindow(first.collection, bytes, write))
  }

  async #inWindow<Result>(collection: number, bytes: number, write: () => Promise<Result>): Promise<Result> {
    const window = this.#windows.get(collection) ?? { bytes: 0, waiting: [] }
    this.#windows.set(collection, window)
    if (window.bytes < WINDOW_BYTES) window.bytes += bytes
    else await new Promise<void>((start) => window.waiting.push({ bytes, start }))
    try {
      return await write()
    } finally {
      window.bytes -= bytes
      while (window.bytes < WINDOW_BYTES && window.waiting.length > 0) {
        const next = window.waiting.shift() as Waiting
        window.bytes += next.bytes
        next.start()
      }
      if (window.bytes === 0) this.#windows.delete(collection)
    }
  }

  /**
   * `guards.reserve` is set once the write is starving, and `isSlow` if its attempts take too long for a reservation to help. A
   * caller that already has a reservation passes its `owner`.
   */
  async run<Result>(
    attempt: (guards: RetryGuards, isSlow: boolean) => Promise<Attempted<Result>>,
    owner?: number,
  ): Promise<Result> {
    const clock = this.#clock
    let startedMs = clock.monotonicMs()
    let [conflicts, slowConflicts] = [0, 0]
    let reserve: RetryGuards['reserve']
    let turn: Turn | undefined
    try {
      for (let nowMs = startedMs; nowMs - startedMs < CONFLICT_TIMEOUT_MS; nowMs = clock.monotonicMs()) {
        const outcome = await attempt(
          {
            ...(reserve !== undefined && { reserve }),
            ...(nowMs - startedMs >= LEASE_MS_MAX && {
              ignoresReservation: true,
              waitedMs: Math.floor(nowMs - startedMs),
            }),
          },
          slowConflicts >= OPTIMISTIC_ATTEMPTS,
        )
        if ('result' in outcome) return outcome.result
        const attemptMs = clock.monotonicMs() - nowMs
        if (outcome.refusal === 'conflict' && attemptMs >= LEASE_MS_MAX / 2) slowConflicts += 1
        if (outcome.refusal !== 'conflict') await this.#pause(startedMs)
        else if (++conflicts >= OPTIMISTIC_ATTEMPTS) {
          const leaseMs = leaseFor(attemptMs)
          reserve = { owner: reserve?.owner ?? owner ?? this.#random.u32(), leaseMs }
          if (turn !== undefined || owner !== undefined) continue
          turn = this.#reservations.acquire([outcome.shard])
          await turn.ready
          startedMs = clock.monotonicMs()
        }
      }
    } finally {
      turn?.release()
    }
    throw storageError('overloaded', {
      message: `the write conflicted with concurrent writes to the same rows for ${CONFLICT_TIMEOUT_MS / 1_000} s`,
      hint: 'Retry, or reduce the number of clients that write these rows at the same time.',
    })
  }

  /** The pause grows with the time already spent, so a large write, whose attempts are slow, is proposed less often. */
  #pause(startedMs: number): Promise<void> {
    const spentMs = this.#clock.monotonicMs() - startedMs
    return sleep(this.#clock, PAUSE_MS_MIN + this.#random.next() * Math.min(PAUSE_MS_MAX, spentMs))
  }
}
