/**
 * Decides when one transaction waits for a turn among those of its handle (turns.ts).
 *
 * After a conflict, a transaction queues for everything that it has touched. On a hot row, that alone would waste the first
 * attempt of every transaction. The handle therefore remembers which read has led a callback to write such a row, and the next
 * run of the same code takes its turn before that read. It holds no other turn while it waits, so turns cannot deadlock.
 *
 * Failure model: a wrong prediction costs a short wait or an attempt, because the commit still validates every read. A wrapper
 * gives different transactions the same code, so a prediction is suspended once it has made a reader wait long.
 */

import type { ClientEnv } from '../../client/client-env.ts'
import type { Timer } from '../../env/clock.ts'
import { unlessAborted } from '../abortable.ts'
import { isFilterOn, type Touched, tableOf } from './touched-rows.ts'
import type { Prediction, Turn, Turns } from './turns.ts'

/** A callback keeps its turn for this long, plus twice the time of its previous run. */
const LEASE_MS_MIN = 500
const LEASE_MS_MAX = 10_000
/** A prediction may be wrong, so a callback waits at most this long before a read. If it then writes, it queues again. */
const EARLY_WAIT_MS_MAX = 1_000
/** A prediction is suspended for this long after a run has waited in vain for at least `WASTED_MS_MIN`. */
const SUSPENSION_MS = 10_000
const WASTED_MS_MIN = 100

export class TurnTaker {
  /** The time that the first attempt has waited for its turn. */
  waitedMs = 0
  readonly #turns: Turns
  readonly #clock: ClientEnv['clock']
  readonly #callback: () => unknown
  readonly #untilMs: number
  readonly #signal: AbortSignal | undefined
  #source: string | undefined
  #turn: Turn | undefined
  #lease: Timer | undefined
  /** The first attempt's wait before a read. It waits at most once. */
  #earlyWait: Promise<number> | null = null

  constructor(
    turns: Turns,
    clock: ClientEnv['clock'],
    callback: (tx: never) => unknown,
    untilMs: number,
    signal: AbortSignal | undefined,
  ) {
    this.#turns = turns
    this.#clock = clock
    this.#callback = callback as () => unknown
    this.#untilMs = untilMs
    this.#signal = signal
  }

  /** Identifies the callback's code. Each request usually creates a new function, so its identity would not do. */
  get #code(): string {
    return (this.#source ??= Function.prototype.toString.call(this.#callback))
  }

  /** Whether `waitBeforeRead` may wait. */
  get hasPredictions(): boolean {
    return !this.#turns.isEmpty && this.#turns.predictionsOf(this.#code) !== undefined
  }

  /**
   * Call before a statement of the first attempt, with the names that it reads. If the callback is expected to write a row that
   * others queue for, it joins them, and resolves with the time until the deadline. Otherwise it returns null.
   */
  waitBeforeRead(names: readonly string[]): Promise<number> | null {
    const predictions = this.#turns.predictionsOf(this.#code)
    const prediction = names.map((name) => predictions?.get(name)).find((one) => one !== undefined)
    if (prediction === undefined || !this.#turns.isHeld(prediction.row)) return null
    if (prediction.suspendedUntilMs > this.#clock.monotonicMs()) return null
    return (this.#earlyWait ??= this.#waitEarly(prediction.row, prediction.attemptMs))
  }

  async #waitEarly(row: string, attemptMs: number): Promise<number> {
    // An aborted transaction has ended, and would never release the turn.
    this.#signal?.throwIfAborted()
    const startedMs = this.#clock.monotonicMs()
    this.#turn = this.#turns.acquire(new Set(), new Set([row]))
    if (await this.#wait(this.#turn, EARLY_WAIT_MS_MAX)) this.startLease(attemptMs)
    else this.release()
    this.waitedMs = this.#clock.monotonicMs() - startedMs
    return this.#untilMs - this.#clock.monotonicMs()
  }

  /** Limits the turn, if the transaction has one, so that a callback that hangs cannot block the others. */
  startLease(attemptMs: number): void {
    const leaseMs = Math.min(LEASE_MS_MAX, LEASE_MS_MIN + 2 * attemptMs)
    this.#lease = this.#turn && this.#clock.setTimer(leaseMs, () => this.release())
  }

  endLease(): void {
    this.#lease?.cancel()
  }

  /**
   * Learns from a first attempt whose callback has returned. Returns true if it must queue instead of committing, because it would
   * overtake the transactions that wait for what it writes.
   */
  mustYield({ read, written }: Touched, attemptMs: number): boolean {
    const turns = this.#turns
    const contended = [...written].filter((name) => turns.isInUse(name))
    // With two contended rows, a turn for one of them would be wasted.
    const row = contended.length === 1 ? contended[0] : undefined
    const predictions = turns.predictionsOf(this.#code)
    if (predictions !== undefined) this.#revise(predictions, { read, written })
    if (row !== undefined) {
      const trigger = read.has(row) ? row : read.values().find((name) => isFilterOn(name, tableOf(row)))
      if (trigger !== undefined && predictions?.has(trigger) !== true)
        turns.predict(this.#code, trigger, { row, attemptMs, suspendedUntilMs: 0 })
    }
    const own = this.#turn
    if (own === undefined) return written.values().some((name) => turns.isHeld(name))
    if (contended.every((name) => own.has(name))) return false
    this.release()
    return true
  }

  /** Suspends the predictions for which the attempt has waited long in vain. It removes the others of its reads, so that they can be made anew. */
  #revise(predictions: Map<string, Prediction>, { read, written }: Touched): void {
    const nowMs = this.#clock.monotonicMs()
    for (const name of read) {
      const prediction = predictions.get(name)
      if (prediction === undefined) continue
      const table = tableOf(prediction.row)
      const isWrong = !written.values().some((row) => tableOf(row) === table)
      if (isWrong && this.waitedMs >= WASTED_MS_MIN) prediction.suspendedUntilMs = nowMs + SUSPENSION_MS
      else if (prediction.suspendedUntilMs <= nowMs) predictions.delete(name)
    }
  }

  /** Waits for a turn after attempt `number` has conflicted or yielded. Returns false at the deadline, and rejects if the signal aborts. */
  queue({ read, written }: Touched, number: number): Promise<boolean> {
    // After a second conflict, the filters on the written tables count as written, as in "count, then insert".
    const tables = number === 1 ? [] : [...new Set(Array.from(written, tableOf))]
    const filters = [...read].filter((name) => tables.some((table) => isFilterOn(name, table)))
    // A turn that was taken before a read covers only one row.
    const lacksRows = number === 1 && written.values().some((name) => this.#turn?.has(name) === false)
    if (lacksRows || (number === 2 && filters.length > 0)) this.release()
    return this.#wait((this.#turn ??= this.#turns.acquire(read, new Set([...written, ...filters]))))
  }

  release(): void {
    this.endLease()
    this.#turn?.release()
    this.#turn = undefined
  }

  async #wait({ ready }: Turn, waitMsMax = Number.POSITIVE_INFINITY): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>()
    const leftMs = Math.max(0, this.#untilMs - this.#clock.monotonicMs())
    const timer = this.#clock.setTimer(Math.min(leftMs, waitMsMax), () => resolve(false))
    void ready.then(() => resolve(true))
    try {
      return await unlessAborted(this.#signal, () => promise)
    } finally {
      timer.cancel()
    }
  }
}
