/** Runs calls over a set of hosts, independent of the protocol. It owns the limits that all calls share. */
import { InFlight } from '../base/in-flight.ts'
import { Call, type FailoverContext, type Request } from './call.ts'
import { DeferredTimers } from './deferred-timers.ts'
import { FailoverError } from './failover-error.ts'
import type { Endpoint } from './host-health.ts'
import { HostPool, type HostPoolOptions, type HostState } from './host-pool.ts'
import { RepeatBudget } from './repeat-budget.ts'

export class Failover<Host extends Endpoint> {
  readonly #context: FailoverContext<Host>
  readonly #calls = new InFlight<Pick<Call<Host, unknown>, 'abort' | 'result'>>()
  #isClosed = false

  constructor(options: HostPoolOptions<Host>) {
    this.#context = {
      ...options,
      pool: new HostPool(options),
      timers: new DeferredTimers(options.clock),
      calls: this.#calls,
      repeats: new RepeatBudget(options.policy.attemptTimeoutMs),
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
    const { operation } = request
    if (this.#isClosed)
      return Promise.reject(new FailoverError('closed', `${operation} failed: the client is closed`))
    if (this.#calls.size >= pendingMax)
      return Promise.reject(
        new FailoverError('overloaded', `${operation} failed: ${pendingMax} calls are pending`),
      )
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
}
