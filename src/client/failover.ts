/** Runs calls over a set of hosts, independent of the protocol. It owns the limits that all calls share. */
import { InFlight } from '../base/in-flight.ts'
import { Call, type FailoverContext, type Request } from './call.ts'
import { DeferredTimers } from './deferred-timers.ts'
import { FailoverError } from './failover-error.ts'
import type { Endpoint } from './host-health.ts'
import { HostPool, type HostPoolOptions, type HostState } from './host-pool.ts'

/** Each read earns a tenth of a hedge, so that hedging cannot double the load of a slow cluster. */
const HEDGES_PER_READ = 0.1
const HEDGE_BURST = 20
/** The highest cost of a retry, in attempt timeouts. It bounds how long one old call keeps others from being retried. */
const RETRY_COST_MAX = 16

export class Failover<Host extends Endpoint> {
  readonly #context: FailoverContext<Host>
  readonly #calls = new InFlight<Pick<Call<Host, unknown>, 'abort' | 'result'>>()
  #hedges = HEDGE_BURST
  /** When the retry budget is full again. */
  #retriesRepaidMs = Number.NEGATIVE_INFINITY
  #isClosed = false

  constructor(options: HostPoolOptions<Host>) {
    this.#context = {
      ...options,
      pool: new HostPool(options),
      timers: new DeferredTimers(options.clock),
      calls: this.#calls,
      takeHedge: () => this.#takeHedge(),
      takeRetry: (ageMs) => this.#takeRetry(ageMs),
    }
  }

  get pool(): HostPool<Host> {
    return this.#context.pool
  }

  get states(): readonly HostState[] {
    return this.#context.pool.states
  }

  run<Result>(request: Request<Host, Result>): Promise<Result> {
    const { pendingMax } = this.#context.policy
    const { operation, signal } = request
    if (this.#isClosed)
      return Promise.reject(new FailoverError('closed', `${operation} failed: the client is closed`))
    if (signal?.aborted === true) return Promise.reject(signal.reason as Error)
    if (this.#calls.size >= pendingMax)
      return Promise.reject(
        new FailoverError('overloaded', `${operation} failed: ${pendingMax} calls are pending`),
      )
    if (request.kind === 'read') this.#hedges = Math.min(HEDGE_BURST, this.#hedges + HEDGES_PER_READ)
    return new Call(this.#context, request).result
  }

  /** Rejects new calls and waits for the pending ones. */
  async drain(): Promise<void> {
    this.#isClosed = true
    await Promise.allSettled(this.#calls.keys().map((call) => call.result))
    this.close()
  }

  /** Rejects new and pending calls. */
  close(): void {
    this.#isClosed = true
    this.#context.pool.close()
    for (const call of this.#calls.keys()) call.abort('closed', 'the client is closed')
    // The shared timer would keep the process alive.
    this.#context.timers.startAll()
  }

  /**
   * A full budget suffices to eject a host that answers probes but no calls. A retry costs the age of its call, because a call
   * that has run for long is likely to be expensive. At a fixed cost, a long burst of calls would earn a retry for each.
   */
  #takeRetry(ageMs: number): boolean {
    const { clock, policy } = this.#context
    const nowMs = clock.monotonicMs()
    const owedMs = Math.max(0, this.#retriesRepaidMs - nowMs)
    if (owedMs >= policy.ejectAfter * policy.attemptTimeoutMs) return false
    this.#retriesRepaidMs = nowMs + owedMs + Math.min(ageMs, RETRY_COST_MAX * policy.attemptTimeoutMs)
    return true
  }

  #takeHedge(): boolean {
    if (this.#hedges < 1) return false
    this.#hedges -= 1
    return true
  }
}
