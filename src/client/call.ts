/**
 * One call of a failover client, from its first attempt to its result.
 *
 * A failed attempt moves to the next host at once; after every host has failed, the call pauses with jittered
 * backoff. A slow attempt continues while another host is asked as well, and the first reply wins. That happens only if
 * probes show that the other host is healthier, or within a budget if it is much less busy, so retries do not
 * multiply the load of a busy cluster. A call has at most one attempt in progress per host.
 */

import { backoff } from '../base/backoff.ts'
import { type CancelSignal, onAbort } from '../base/cancellation.ts'
import type { InFlight } from '../base/in-flight.ts'
import type { Timer } from '../env/clock.ts'
import type { DeferredTimers } from './deferred-timers.ts'
import { FailoverError, type FailoverErrorCode } from './failover-error.ts'
import type { Endpoint } from './host-health.ts'
import type { HostPool, HostPoolOptions, Route } from './host-pool.ts'
import { CHECKS_PER_TIMEOUT, checkIntervalMs } from './policy.ts'
import type { RepeatBudget } from './repeat-budget.ts'

/**
 * The classification of an attempt's result:
 * - `answered`: the result of the request, whichever attempt executed it.
 * - `rejected`: this attempt was not executed, and a retry would fail too.
 * - `noMemory`: like `rejected`, unless an earlier attempt may have been executed. That attempt may still hold the missing memory,
 *   and only a retry can learn its outcome, so the call continues.
 * - `unavailable`: this attempt was not executed, and a retry may succeed.
 * - `unknown`: this attempt may have been executed.
 */
export type Verdict = 'answered' | 'rejected' | 'noMemory' | 'unavailable' | 'unknown'

export type Request<Host, Result> = {
  readonly operation: string
  /**
   * - `read`: retried and hedged.
   * - `once`: a write with a request id; retried.
   * - `idempotent`: retried, but never sent to two hosts at the same time.
   * - `unsafe`: retried only if the attempt is known not to have been executed.
   */
  readonly kind: 'read' | 'once' | 'idempotent' | 'unsafe'
  /** `lostAttempts` counts the earlier attempts that ended with an unknown outcome, and that a host may still be executing. */
  send(host: Host, remainingMs: number, lostAttempts: number): Promise<Result>
  classify(result: PromiseSettledResult<Result>): Verdict
  /** The size of a write. A large one is not repeated while its host passes it on. */
  readonly bytes?: number | undefined
  /** Absent: calls go to the hosts in turn. */
  readonly route?: Route | undefined
  /** Ends the call with its reason: a read at once, and a write before an attempt, unless an earlier one may have been executed. */
  readonly signal?: CancelSignal | undefined
  /** Called for each attempt of a read that is still in progress when the call ends. */
  cancel?(host: Host): void
  /** The part of the deadline that passed before the call started. */
  readonly waitedMs?: number | undefined
  /** Overrides the policy. */
  readonly deadlineMs?: number | undefined
  /** Ends the call if a host is unavailable this long after the first failure. Unlike the deadline, it ends no attempt. */
  readonly retryMs?: number | undefined
  /** The first attempt waits for this promise, which must not reject. The wait counts towards the deadline. */
  readonly after?: Promise<unknown> | undefined
}

export type FailoverContext<Host extends Endpoint> = HostPoolOptions<Host> & {
  readonly pool: HostPool<Host>
  readonly timers: DeferredTimers
  /** The calls in progress. Each adds and removes itself. */
  readonly calls: InFlight<Pick<Call<Host, unknown>, 'abort' | 'result'>>
  readonly repeats: RepeatBudget
}

type Attempt<Host> = { readonly host: Host; readonly startedMs: number }

const NONE: readonly never[] = []
/** A healthy host shares a call only with one that has less than this share of its calls of that operation in progress. */
const SPARE_LOAD_RATIO = 0.25
/** A timer that fires this late shows that this process was stalled. */
const STALL_MS = 20

export class Call<Host extends Endpoint, Result> {
  readonly #context: FailoverContext<Host>
  readonly #request: Request<Host, Result>
  readonly #result = Promise.withResolvers<Result>()
  readonly #deadlineMs: number
  readonly #endMs: number
  readonly #stopListening: (() => void) | undefined
  #deadline: Timer
  /** The attempts in progress, oldest first. */
  #running: readonly Attempt<Host>[] = NONE
  /** The hosts that this round has not tried. */
  #untried: readonly Host[] = NONE
  #timer: Timer | null = null
  #attempts = 0
  #rounds = 0
  #lastFailure: unknown
  #firstFailureMs: number | null = null
  /** Set while the latest attempt waits for evidence against its host. */
  #watch: Timer | null = null
  /** The repeats that this call has taken from the budget. */
  #repeats = 0
  #lostAttempts = 0
  #isDone = false

  constructor(context: FailoverContext<Host>, request: Request<Host, Result>) {
    this.#context = context
    this.#request = request
    this.#deadlineMs = request.deadlineMs ?? context.policy.deadlineMs
    const leftMs = Math.max(0, this.#deadlineMs - (request.waitedMs ?? 0))
    const nowMs = context.clock.monotonicMs()
    this.#endMs = nowMs + leftMs
    this.#deadline = context.timers.setTimer(leftMs, () => this.#onDeadline(), nowMs)
    context.calls.set(this)
    const signal = request.kind === 'read' ? request.signal : undefined
    this.#stopListening =
      signal && onAbort(signal, () => this.#finish({ status: 'rejected', reason: signal.reason }))
    try {
      if (leftMs === 0 && request.waitedMs !== undefined) this.#expire()
      else if (request.after === undefined) this.#startRound(nowMs)
      else void request.after.then(() => this.#startRound())
    } catch (reason) {
      this.#finish({ status: 'rejected', reason })
    }
  }

  get result(): Promise<Result> {
    return this.#result.promise
  }

  abort(code: FailoverErrorCode, reason: string): void {
    if (this.#isDone) return
    const { operation, kind } = this.#request
    const error =
      kind !== 'read' && this.#isInDoubt
        ? new FailoverError(
            'outcomeUnknown',
            `${operation} may have been applied: ${reason}`,
            this.#lastFailure,
          )
        : new FailoverError(code, `${operation} failed: ${reason}`, this.#lastFailure)
    this.#finish({ status: 'rejected', reason: error })
  }

  #onDeadline(): void {
    const { clock } = this.#context
    // After a stall, timers run before the sockets are read, and the reply may already be there.
    if (clock.monotonicMs() - this.#endMs < STALL_MS) this.#expire()
    else this.#deadline = clock.setTimer(STALL_MS, () => this.#expire())
  }

  #expire(): void {
    this.abort('deadlineExceeded', `no reply within ${this.#deadlineMs} ms (${this.#attempts} attempts)`)
  }

  get #isInDoubt(): boolean {
    return this.#lostAttempts > 0 || this.#running.length > 0
  }

  #startRound(nowMs?: number): void {
    if (this.#isDone) return
    const ordered = this.#context.pool.order(this.#request.route)
    this.#untried = this.#running.length === 0 ? ordered : ordered.filter((host) => !this.#attemptOn(host))
    this.#attempt(this.#untried[0], nowMs)
  }

  #attempt(host: Host | undefined = this.#untried[0], startedMs = this.#context.clock.monotonicMs()): void {
    if (host === undefined) return
    this.#untried = without(this.#untried, host)
    const { policy, pool } = this.#context
    const { operation, kind, signal } = this.#request
    if (signal?.aborted === true && !this.#isInDoubt) {
      this.#finish({ status: 'rejected', reason: signal.reason })
      return
    }
    this.#attempts += 1
    const attempt = { host, startedMs }
    this.#running = this.#running.length === 0 ? [attempt] : [...this.#running, attempt]
    pool.countAttempt(host, operation, 1)
    this.#request.send(host, Math.max(1, Math.ceil(this.#endMs - startedMs)), this.#lostAttempts).then(
      (value) => this.#settled(attempt, { status: 'fulfilled', value }),
      (reason: unknown) => this.#settled(attempt, { status: 'rejected', reason }),
    )
    this.#stopWaiting()
    // With no other host to ask, only the deadline needs a timer.
    if (this.#context.hosts.length === 1 || (kind !== 'read' && kind !== 'once')) return
    const isHedged = kind === 'read' && this.#running.length === 1
    const repeatAtMs = Math.min(
      policy.attemptTimeoutMs,
      isHedged ? policy.hedgeAfterMs : Number.POSITIVE_INFINITY,
    )
    // Most calls end before the first check, so they cost one timer and no probe.
    const checkAtMs = Math.min(checkIntervalMs(policy), repeatAtMs)
    this.#schedule(checkAtMs, () => {
      this.#watchHost(host, startedMs)
      if (checkAtMs === repeatAtMs) this.#repeat(host, repeatAtMs)
      else this.#schedule(repeatAtMs - checkAtMs, () => this.#repeat(host, repeatAtMs))
    })
  }

  #watchHost(host: Host, sentMs: number): void {
    const leave = (witnesses: readonly Host[]): void => {
      const next = this.#freeHosts().find((other) => witnesses.includes(other))
      if (next !== undefined) this.#retryOn(next, host, 'no reply, and another host is healthier')
    }
    const group = this.#request.route?.group ?? null
    this.#watch = this.#context.pool.health.watch(host, { group, sentMs, bytes: this.#request.bytes, leave })
  }

  /** Sends a hedge or, from the attempt timeout on, a retry. They cover the faults that a probe cannot see. */
  #repeat(slow: Host, ageMs: number): void {
    const { policy, pool, emit } = this.#context
    const timeoutMs = policy.attemptTimeoutMs
    const hasTimedOut = ageMs >= timeoutMs
    let next: Host | undefined
    if (!pool.health.mayBeTransferring(slow, this.#request.bytes))
      next = hasTimedOut && pool.isEjected(slow) ? this.#alternativesTo(slow)[0] : this.#takeSpareHost(slow)
    if (next === undefined) {
      const delayMs = hasTimedOut ? timeoutMs / CHECKS_PER_TIMEOUT : timeoutMs - ageMs
      this.#schedule(delayMs, () => this.#repeat(slow, timeoutMs))
    } else if (hasTimedOut) this.#retryOn(next, slow, `no reply within ${timeoutMs} ms`)
    else {
      this.#attempt(next)
      emit('hedge', { host: next.name, operation: this.#request.operation })
    }
  }

  #retryOn(next: Host, slow: Host, reason: string): void {
    this.#attempt(next)
    this.#context.emit('retry', {
      host: slow.name,
      operation: this.#request.operation,
      error: new Error(reason),
    })
  }

  /** A host that has as many such calls in progress would be just as slow, and a second attempt would only add to its load. */
  #takeSpareHost(slow: Host): Host | undefined {
    const { clock, pool, repeats } = this.#context
    const { operation } = this.#request
    const loadOf = (host: Host): number => pool.attemptsOn(host, operation)
    const spare = this.#alternativesTo(slow).find((host) => loadOf(host) < SPARE_LOAD_RATIO * loadOf(slow))
    const nowMs = clock.monotonicMs()
    const ageMs = nowMs - (this.#attemptOn(slow)?.startedMs ?? nowMs)
    if (spare === undefined || !repeats.take(operation, ageMs, nowMs)) return undefined
    this.#repeats += 1
    return spare
  }

  #alternativesTo(slow: Host): Host[] {
    const { pool } = this.#context
    return this.#freeHosts().filter(
      (host) => !pool.isEjected(host) && this.#faultsOf(host) <= this.#faultsOf(slow),
    )
  }

  /** The hosts without an attempt of this call in progress, in order of preference. The leader may have moved since the round began. */
  #freeHosts(): Host[] {
    const { hosts, pool } = this.#context
    const { route } = this.#request
    const ordered = route === undefined ? [...new Set([...this.#untried, ...hosts])] : pool.order(route)
    return ordered.filter((host) => !this.#attemptOn(host))
  }

  #attemptOn(host: Host): Attempt<Host> | undefined {
    return this.#running.find((attempt) => attempt.host === host)
  }

  #faultsOf(host: Host): number {
    return this.#context.pool.health.faultsOf(host, this.#request.route?.group ?? null)
  }

  #settled(attempt: Attempt<Host>, result: PromiseSettledResult<Result>): void {
    if (this.#isDone) return
    const { pool, emit } = this.#context
    const { kind, operation } = this.#request
    const { host, startedMs } = attempt
    this.#running = without(this.#running, attempt)
    pool.countAttempt(host, operation, -1)
    const verdict = this.#request.classify(result)
    const isRefused = verdict === 'rejected' || verdict === 'noMemory'
    if (verdict === 'answered' || (isRefused && (kind === 'read' || !this.#isInDoubt))) {
      this.#finish(result)
      this.#account(host, startedMs)
      return
    }
    const error: unknown = result.status === 'rejected' ? result.reason : result.value
    this.#lastFailure = error
    if (isRefused) {
      // Another attempt in progress may still return the result.
      if (this.#running.length > 0) return
      if (verdict === 'rejected') return this.abort('outcomeUnknown', 'its retry was rejected')
      this.#continue()
      emit('retry', { host: host.name, operation, error })
      return
    }
    if (verdict === 'unknown') this.#lostAttempts += 1
    if (verdict === 'unknown' && kind === 'unsafe') this.abort('outcomeUnknown', 'it is not safe to retry')
    else if (this.#hasRetriedEnough() && verdict === 'unavailable')
      this.abort(
        'deadlineExceeded',
        `no host was available for ${this.#request.retryMs} ms (${this.#attempts} attempts)`,
      )
    else {
      this.#continue()
      emit('retry', { host: host.name, operation, error })
    }
    pool.failed(host, 'failing')
  }

  /** Credits the host and the budget for an answered call, and reports the hosts that it has overtaken. */
  #account(winner: Host, winnerStartedMs: number): void {
    const { clock, pool, repeats } = this.#context
    const { operation } = this.#request
    const nowMs = clock.monotonicMs()
    const winnerMs = nowMs - winnerStartedMs
    pool.succeeded(winner, winnerStartedMs, nowMs)
    repeats.earn(operation, winnerMs)
    for (const { host, startedMs } of this.#running)
      if (pool.overtaken(host, startedMs, winnerMs) && this.#repeats-- > 0) repeats.refund(operation)
  }

  #hasRetriedEnough(): boolean {
    const nowMs = this.#context.clock.monotonicMs()
    this.#firstFailureMs ??= nowMs
    return nowMs - this.#firstFailureMs > (this.#request.retryMs ?? Number.POSITIVE_INFINITY)
  }

  #continue(): void {
    if (this.#untried.length > 0) {
      this.#attempt()
      return
    }
    const { policy, random } = this.#context
    const pauseMs = random() * backoff(policy.backoffMs, policy.backoffMaxMs, this.#rounds++)
    this.#stopWaiting()
    this.#schedule(pauseMs, () => this.#startRound())
  }

  #stopWaiting(): void {
    this.#timer?.cancel()
    this.#watch?.cancel()
    this.#watch = null
  }

  #schedule(delayMs: number, run: () => void): void {
    this.#timer?.cancel()
    this.#timer = this.#context.timers.setTimer(delayMs, run)
  }

  #finish(result: PromiseSettledResult<Result>): void {
    if (this.#isDone) return
    this.#isDone = true
    this.#context.calls.delete(this)
    this.#stopListening?.()
    this.#stopWaiting()
    this.#deadline.cancel()
    for (const { host } of this.#running) {
      this.#context.pool.countAttempt(host, this.#request.operation, -1)
      if (this.#request.kind === 'read') this.#request.cancel?.(host)
    }
    if (result.status === 'fulfilled') this.#result.resolve(result.value)
    else this.#result.reject(result.reason)
  }
}

function without<Item>(items: readonly Item[], removed: Item): readonly Item[] {
  return items.length === 1 && items[0] === removed ? NONE : items.filter((item) => item !== removed)
}
