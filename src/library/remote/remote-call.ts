/**
 * One call of `connect()` that is independent of the handle's other calls. It is the request that the failover retries and hedges
 * (client/call.ts), and it turns the outcome into the caller's result.
 *
 * Failure model: a write has one request ID for all its attempts, so the nodes apply it once. A call that may have been applied
 * rejects with `outcomeUnknown`.
 */

import { HoldfastError } from '../../api/holdfast-error.ts'
import type { Outcome } from '../../api/wire/protocol.ts'
import type { CancelSignal } from '../../base/cancellation.ts'
import { isLeaseRefusal } from '../../base/errors/reply-markers.ts'
import type { InFlight } from '../../base/in-flight.ts'
import type { Request, Verdict } from '../../client/call.ts'
import type { Failover } from '../../client/failover.ts'
import { FailoverError } from '../../client/failover-error.ts'
import type { Route } from '../../client/host-pool.ts'
import { attemptId, type RequestId, type RequestIds } from '../../client/request-ids.ts'
import { type EncodedCall, errorReplyIn, isSessionExpired, toHoldfastError } from './call-frames.ts'
import type { RemoteSettings } from './connect-options.ts'
import { withLoads } from './load-watch.ts'
import type { RemoteHost } from './remote-host.ts'
import { classifyError } from './remote-nodes.ts'

/**
 * The longest possible timer delay. It is the deadline of calls that may take any time while their node answers pings, such
 * as a backup.
 */
const TIMER_MS_MAX = 2 ** 31 - 1

type Kind = Request<RemoteHost, Outcome>['kind']

/** What the calls of one handle share. */
export type CallScope = {
  readonly settings: RemoteSettings
  readonly hosts: readonly RemoteHost[]
  readonly failover: Failover<RemoteHost>
  readonly ids: RequestIds
  /** The application's calls, which `close()` waits for. A call removes itself when it ends. */
  readonly calls: InFlight<RemoteCall, Promise<unknown>>
  /** Fetches the nodes' time again. Never rejects. */
  readonly syncClock: () => Promise<void>
  /** When the handle last received a result. */
  lastResultMs: number
}

export class RemoteCall implements Request<RemoteHost, Outcome> {
  readonly operation: string
  readonly route: Route | undefined
  readonly signal: CancelSignal | undefined
  kind: Kind = 'read'
  bytes: number | undefined
  waitedMs: number | undefined
  deadlineMs: number | undefined
  retryMs: number | undefined
  readonly #scope: CallScope
  #message: EncodedCall
  /** Set while a write is running. */
  #id: RequestId | null = null
  /** The session of an idempotent call, whose attempts have an ID each. */
  #session: string | null = null
  #attempts = 0

  constructor(scope: CallScope, message: EncodedCall, route?: Route, signal?: CancelSignal) {
    this.#scope = scope
    this.#message = message
    this.operation = message.operation
    this.route = route
    this.signal = signal
  }

  /** Sends the call. `waitedMs` is the part of its deadline that has passed. */
  run(kind: Kind, waitedMs?: number): Promise<unknown> {
    const { failover, ids, settings } = this.#scope
    this.kind = kind
    if (kind === 'read' || kind === 'once') this.waitedMs = waitedMs
    else {
      // Such a call, for example a schema change, may take any time, and goes to one node at a time.
      this.deadlineMs = TIMER_MS_MAX
      this.retryMs = settings.retryMs ?? settings.policy.deadlineMs
    }
    if (kind === 'once') {
      this.#id = ids.next()
      this.bytes = this.#message.bytes
    } else if (kind === 'idempotent') this.#session = settings.env.uniqueId()
    else if (kind === 'unsafe') this.#message = { ...this.#message, isUnsafe: true }
    return failover.run(this).then(
      (outcome) => {
        this.#end()
        this.#scope.lastResultMs = settings.env.clock.monotonicMs()
        if (outcome[0] === 'answered') return outcome[1]
        throw new HoldfastError(outcome[1])
      },
      (error: unknown) => {
        this.#end()
        throw this.#explain(error)
      },
    )
  }

  send(host: RemoteHost, _remainingMs: number, lostAttempts: number): Promise<Outcome> {
    this.#attempts += 1
    const id = this.#session === null ? this.#id : attemptId(this.#session, lostAttempts + 1)
    const sent = host.call(this.#message, id, this.signal)
    if (this.kind !== 'once') return sent
    return sent.then((outcome) => (isSessionExpired(outcome) ? this.#redate(host, outcome) : outcome))
  }

  cancel(host: RemoteHost): void {
    // A control message, which has no encoded arguments, ends by itself.
    if (this.#message.bytes > 0) host.cancel(this.#message)
  }

  classify(result: PromiseSettledResult<Outcome>): Verdict {
    if (result.status === 'rejected') return classifyError(result.reason)
    // A node returns an error such as NOPERM before deduplication, so an earlier attempt of the frame may still have committed.
    if (this.operation === 'rowCommits' && errorReplyIn(result.value) !== null) return 'rejected'
    const { 0: verdict, 1: fields } = result.value
    if (verdict !== 'rejected') return verdict
    if (fields.isFinal) return 'answered'
    return isLeaseRefusal(fields.message) ? 'noMemory' : verdict
  }

  /** The nodes' clock has jumped. If the only attempt was refused, the call can take a request ID with the new date. */
  async #redate(host: RemoteHost, refusal: Outcome): Promise<Outcome> {
    await this.#scope.syncClock()
    if (this.#attempts > 1 || this.#id === null) return refusal
    this.#id.release()
    this.#id = this.#scope.ids.next()
    return this.send(host, 0, 0)
  }

  #end(): void {
    this.#scope.calls.delete(this)
    this.#id?.release()
    this.#id = null
  }

  #explain(error: unknown): unknown {
    if (this.signal?.aborted === true && error === this.signal.reason) return error
    const last = (error as Error).cause as Outcome | undefined
    // Prefer the node's last error, which is more informative than a deadline error.
    const isExplained =
      error instanceof FailoverError &&
      Array.isArray(last) &&
      last[0] !== 'answered' &&
      (last[0] === 'unknown') === (error.code === 'outcomeUnknown')
    return isExplained ? new HoldfastError(last[1]) : withLoads(toHoldfastError(error), this.#scope.hosts)
  }
}
