/**
 * One call of a failover client, from its first attempt to its result.
 *
 * A failed attempt moves to the next host at once; after every host has failed, the call pauses with jittered
 * backoff. A slow attempt continues while another host is asked as well, and the first reply wins. That happens only if
 * the other host is healthier, or within a budget if it is much less busy, so retries do not multiply the load of a busy
 * cluster. A call has at most one attempt in progress per host.
 */
import { backoff } from '../base/backoff.ts'
import type { InFlight } from '../base/in-flight.ts'
import type { Timer } from '../env/clock.ts'
import type { DeferredTimers } from './deferred-timers.ts'
import { FailoverError, type FailoverErrorCode } from './failover-error.ts'
import type { Endpoint } from './host-health.ts'
import type { HostPool, HostPoolOptions, Route } from './host-pool.ts'
import { checkIntervalMs } from './policy.ts'

/**
 * The classification of an attempt's result:
 * - `answered`: the result of the request, whichever attempt executed it.
 * - `rejected`: this attempt was not executed, and a retry would fail too.
 * - `unavailable`: this attempt was not executed, and a retry may succeed.
 * - `unknown`: this attempt may have been executed.
 */
export type Verdict = 'answered' | 'rejected' | 'unavailable' | 'unknown'

export type Request<Host, Result> = {
  readonly operation: string
  /**
   * - `read`: retried and hedged.
   * - `once`: a write with a request id; retried.
   * - `idempotent`: retried, but never sent to two hosts at the same time.
   * - `unsafe`: retried only if the attempt is known not to have been executed.
   */
  readonly kind: 'read' | 'once' | 'idempotent' | 'unsafe'
  readonly send: (host: Host, remainingMs: number) => Promise<Result>
  readonly classify: (result: PromiseSettledResult<Result>) => Verdict
  /** Absent: calls go to the hosts in turn. */
  readonly route?: Route | undefined
  /** Ends the call and its retries. */
  readonly signal?: AbortSignal | undefined
  /** Ends the call with its reason before an attempt, unless an earlier attempt may have been executed. */
  readonly dropSignal?: AbortSignal | undefined
  /** Called for each attempt of a read that is still in progress when the call ends. */
  readonly cancel?: (host: Host) => void
  /** The part of the deadline that passed before the call started. */
  readonly waitedMs?: number
  /** Overrides the policy. */
  readonly deadlineMs?: number | undefined
  /** Ends the call if a host is unavailable this long after the first failure. Unlike the deadline, it ends no attempt. */
  readonly retryMs?: number
  /** The first attempt waits for this promise, which must not reject. The wait counts towards the deadline. */
  readonly after?: Promise<unknown> | undefined
}

export type FailoverContext<Host extends Endpoint> = HostPoolOptions<Host> & {
  readonly pool: HostPool<Host>
  readonly timers: DeferredTimers
  /** The calls in progress. Each adds and removes itself. */
  readonly calls: InFlight<Pick<Call<Host, unknown>, 'abort' | 'result'>>
  /** False if the hedging budget is spent. */
  readonly takeHedge: () => boolean
  /** False if the budget for repeating the calls of responsive hosts is spent. */
  readonly takeRetry: (ageMs: number) => boolean
}

/** An attempt counts as slow if another host answered in less than this share of its time. */
const SLOW_RATIO = 0.5
/** A healthy host shares a call only with one that has less than this share of its calls of that operation in progress. */
const SPARE_LOAD_RATIO = 0.25
/** An attempt counts as long after this many attempt timeouts on a healthy host. */
const LONG_CALL_TIMEOUTS = 1.5
const PATIENCE_MS_MAX = 1_000
/** A call that waits for the outcome of a trial checks this many times as often. */
const TRIAL_CHECKS = 8
/** A timer that fires this late shows that this process was stalled. */
const STALL_MS = 20

export class Call<Host extends Endpoint, Result> {
  readonly #context: FailoverContext<Host>
  readonly #request: Request<Host, Result>
  readonly #result = Promise.withResolvers<Result>()
  readonly #endMs: number
  #deadline: Timer
  /** The start time of each attempt in progress. */
  readonly #running = new Map<Host, number>()
  /** The hosts that this round has not tried. */
  #untried: Host[] = []
  #timer: Timer | null = null
  #attempts = 0
  #rounds = 0
  #lastFailure: unknown
  #firstFailureMs: number | null = null
  /** Since when the host of the latest attempt has been unhealthy or ejected. */
  #doubtedSinceMs: number | null = null
  #mayHaveExecuted = false
  #isDone = false

  constructor(context: FailoverContext<Host>, request: Request<Host, Result>) {
    this.#context = context
    this.#request = request
    const deadlineMs = request.deadlineMs ?? context.policy.deadlineMs
    const leftMs = Math.max(0, deadlineMs - (request.waitedMs ?? 0))
    const expire = (): void =>
      this.abort('deadlineExceeded', `no reply within ${deadlineMs} ms (${this.#attempts} attempts)`)
    this.#endMs = context.clock.monotonicMs() + leftMs
    this.#deadline = context.timers.setTimer(leftMs, () => {
      // After a stall, timers run before the sockets are read, and the reply may already be there.
      if (context.clock.monotonicMs() - this.#endMs < STALL_MS) expire()
      else this.#deadline = context.clock.setTimer(STALL_MS, expire)
    })
    context.calls.set(this)
    request.signal?.addEventListener('abort', this.#onAbort)
    try {
      if (leftMs === 0 && request.waitedMs !== undefined) expire()
      else if (request.after === undefined) this.#startRound()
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

  readonly #onAbort = (): void => this.abort('closed', 'the caller aborted it')

  get #isInDoubt(): boolean {
    return this.#mayHaveExecuted || this.#running.size > 0
  }

  #startRound(): void {
    if (this.#isDone) return
    this.#untried = this.#context.pool.order(this.#request.route).filter((host) => !this.#running.has(host))
    this.#attempt()
  }

  #attempt(host: Host | undefined = this.#untried[0]): void {
    if (host === undefined) return
    this.#untried = this.#untried.filter((other) => other !== host)
    const { clock, policy, pool } = this.#context
    const { operation, kind, send, dropSignal } = this.#request
    if (dropSignal?.aborted === true && !this.#isInDoubt) {
      this.#finish({ status: 'rejected', reason: dropSignal.reason })
      return
    }
    const startedMs = clock.monotonicMs()
    this.#attempts += 1
    this.#doubtedSinceMs = null
    this.#running.set(host, startedMs)
    pool.countAttempt(host, operation, 1)
    send(host, Math.max(1, Math.ceil(this.#endMs - startedMs))).then(
      (value) => this.#settled(host, { status: 'fulfilled', value }),
      (reason: unknown) => this.#settled(host, { status: 'rejected', reason }),
    )
    // With no other host to ask, only the deadline needs a timer.
    if (this.#context.hosts.length === 1) return
    if (kind === 'read' && this.#running.size === 1 && policy.hedgeAfterMs < policy.attemptTimeoutMs)
      this.#schedule(policy.hedgeAfterMs, () => this.#hedge(host))
    else if (kind === 'read' || kind === 'once') this.#watch(host, policy.attemptTimeoutMs)
  }

  #hedge(slow: Host): void {
    const { policy, takeHedge, emit } = this.#context
    const next = this.#spareHost(slow)
    if (next === undefined || !takeHedge()) {
      this.#watch(slow, policy.attemptTimeoutMs - policy.hedgeAfterMs)
      return
    }
    this.#attempt(next)
    emit('hedge', { host: next.name, operation: this.#request.operation })
  }

  /** Checks the host at intervals. The checks start before the attempt timeout, so that probing does not delay a failover. */
  #watch(host: Host, leftMs: number, intervalMs = checkIntervalMs(this.#context.policy)): void {
    const { policy, pool, emit } = this.#context
    const { operation, route } = this.#request
    const delayMs = leftMs % intervalMs || intervalMs
    this.#schedule(delayMs, () => {
      const isUnhealthy = pool.health.shouldLeave(host, route?.group ?? null)
      const next = leftMs > delayMs ? undefined : this.#hostAfterTimeout(host, isUnhealthy)
      if (next === undefined) return this.#watch(host, Math.max(0, leftMs - delayMs))
      if (this.#awaitsTrial(host)) return this.#watch(host, 0, checkIntervalMs(policy) / TRIAL_CHECKS)
      this.#attempt(next)
      emit('retry', {
        host: host.name,
        operation,
        error: new Error(`no reply within ${policy.attemptTimeoutMs} ms`),
      })
    })
  }

  /** Undefined: the call keeps waiting. */
  #hostAfterTimeout(slow: Host, isUnhealthy: boolean): Host | undefined {
    const { clock, pool, takeRetry } = this.#context
    if (!isUnhealthy && !pool.isEjected(slow)) this.#doubtedSinceMs = null
    else if (!this.#hasDoubtedEnough(slow)) return undefined
    if (isUnhealthy) return this.#freeHosts().find((host) => this.#faultsOf(host) < this.#faultsOf(slow))
    if (pool.isEjected(slow)) return this.#alternativesTo(slow)[0]
    const spare = this.#spareHost(slow)
    const ageMs = clock.monotonicMs() - Math.min(...this.#running.values())
    return spare !== undefined && takeRetry(ageMs) ? spare : undefined
  }

  /**
   * A busy host that pauses for a moment looks like one that has stopped, and it would execute every call that left it all the
   * same. So a few calls leave first, and the others follow once one of those is answered, or the doubt has lasted.
   */
  #awaitsTrial(host: Host): boolean {
    const { clock, pool } = this.#context
    if (this.#doubtedSinceMs === null || clock.monotonicMs() - this.#doubtedSinceMs >= PATIENCE_MS_MAX)
      return false
    return !pool.mayLeave(host, this.#request.operation, this.#running.get(host) ?? 0)
  }

  /** A long call costs more to repeat, and is more likely to meet a short pause of a busy host, so its patience grows with its age. */
  #hasDoubtedEnough(host: Host): boolean {
    const { clock, policy } = this.#context
    const nowMs = clock.monotonicMs()
    this.#doubtedSinceMs ??= nowMs
    const ageMs = this.#doubtedSinceMs - (this.#running.get(host) ?? nowMs)
    const patienceMs = Math.min(PATIENCE_MS_MAX, ageMs - LONG_CALL_TIMEOUTS * policy.attemptTimeoutMs)
    return nowMs - this.#doubtedSinceMs >= patienceMs
  }

  /** A host that has as many such calls in progress would be just as slow, and a second attempt would only add to its load. */
  #spareHost(slow: Host): Host | undefined {
    const loadOf = (host: Host): number => this.#context.pool.attemptsOn(host, this.#request.operation)
    return this.#alternativesTo(slow).find((host) => loadOf(host) < SPARE_LOAD_RATIO * loadOf(slow))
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
    return ordered.filter((host) => !this.#running.has(host))
  }

  #faultsOf(host: Host): number {
    return this.#context.pool.health.faultsOf(host, this.#request.route?.group ?? null)
  }

  #settled(host: Host, result: PromiseSettledResult<Result>): void {
    if (this.#isDone) return
    const { pool, emit } = this.#context
    const { kind, operation, classify } = this.#request
    const startedMs = this.#running.get(host) as number
    this.#running.delete(host)
    pool.countAttempt(host, operation, -1)
    const verdict = classify(result)
    if (verdict === 'answered' || (verdict === 'rejected' && (kind === 'read' || !this.#isInDoubt))) {
      this.#finish(result)
      pool.succeeded(host)
      this.#reportSlowHosts(startedMs)
      return
    }
    const error: unknown = result.status === 'rejected' ? result.reason : result.value
    this.#lastFailure = error
    if (verdict === 'rejected') {
      // Abort only if no other attempt is in progress, because one may still return the result.
      if (this.#running.size === 0) this.abort('outcomeUnknown', 'its retry was rejected')
      return
    }
    if (verdict === 'unknown') this.#mayHaveExecuted = true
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

  /**
   * Reports hosts that were much slower than the one that answered. The comparison is relative, so an election, which delays
   * all hosts equally, ejects none.
   */
  #reportSlowHosts(winnerStartedMs: number): void {
    const { clock, pool } = this.#context
    const { operation } = this.#request
    const nowMs = clock.monotonicMs()
    for (const [host, startedMs] of this.#running) {
      if (startedMs < winnerStartedMs) pool.endTrial(host, operation)
      if (nowMs - winnerStartedMs < (nowMs - startedMs) * SLOW_RATIO) pool.overtaken(host, startedMs)
    }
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
    this.#schedule(pauseMs, () => this.#startRound())
  }

  #schedule(delayMs: number, run: () => void): void {
    this.#timer?.cancel()
    this.#timer = this.#context.timers.setTimer(delayMs, run)
  }

  #finish(result: PromiseSettledResult<Result>): void {
    this.#isDone = true
    this.#context.calls.delete(this)
    this.#request.signal?.removeEventListener('abort', this.#onAbort)
    this.#timer?.cancel()
    this.#deadline.cancel()
    for (const host of this.#running.keys()) {
      this.#context.pool.countAttempt(host, this.#request.operation, -1)
      if (this.#request.kind === 'read') this.#request.cancel?.(host)
    }
    if (result.status === 'fulfilled') this.#result.resolve(result.value)
    else this.#result.reject(result.reason)
  }
}
