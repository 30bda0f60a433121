/**
 * One node of a remote database. Calls share one connection, on which replies arrive in any order.
 *
 * Failure model: it never resends. A call rejects with `NotSentError` if it was not written to a socket, with a `ReplyError`
 * if the login was refused, with a `HoldfastError` if the cluster's only node is of another release, and with any other error
 * if the connection failed while the call was in progress.
 */

import { HoldfastError } from '../../api/holdfast-error.ts'
import type { Outcome } from '../../api/wire/protocol.ts'
import { type CancelSignal, onAbort } from '../../base/cancellation.ts'
import { hasMarker } from '../../base/errors/reply-markers.ts'
import type { HealthReport } from '../../base/health-report.ts'
import { InFlight } from '../../base/in-flight.ts'
import type { FenceNotice } from '../../base/node-fence.ts'
import { CALL_RELEASE, HOLDFAST_VERSION } from '../../base/version.ts'
import {
  ConnectionWatch,
  SILENT_ATTEMPTS_MAX,
  type WatchedConnection,
} from '../../client/connection-watch.ts'
import type { Endpoint } from '../../client/host-health.ts'
import type { HostAddress } from '../../client/policy.ts'
import { classifyErrorReply, NotSentError } from '../../client/redis-errors.ts'
import type { RequestId } from '../../client/request-ids.ts'
import { ReplyError, RespConnection } from '../../client/resp-connection.ts'
import { isRespError, type RespReply } from '../../client/resp-parser.ts'
import { describeFailure } from '../../client/tls-socket.ts'
import type { Timer } from '../../env/clock.ts'
import { whenSettled } from '../when-settled.ts'
import { callWords, controlCall, decodeOutcome, type EncodedCall } from './call-frames.ts'
import type { RemoteSettings } from './connect-options.ts'
import { LoadWatch } from './load-watch.ts'
import { LostNodes } from './lost-nodes.ts'
import { explainOtherRelease, isOtherVersion, OtherReleaseError } from './other-release.ts'

export const PING = callWords(0, controlCall('ping'))

const DECLARED_LOST = 'the node was declared lost in a recovery from quorum loss'

type Pending = Omit<PromiseWithResolvers<Outcome>, 'promise'> & { readonly call: EncodedCall }
type OpenConnection = { watched: Timer | null; node: FenceNotice | null }

export class RemoteHost implements Endpoint {
  readonly name: string
  readonly loadWatch: LoadWatch
  readonly #address: HostAddress
  readonly #settings: RemoteSettings
  readonly #watch: ConnectionWatch
  readonly #lostNodes: LostNodes
  readonly #connections = new Map<RespConnection, OpenConnection>()
  readonly #pending = new InFlight<number, Pending>()
  /** The reads that ended while they were waiting for the connection. */
  readonly #cancelled = new WeakSet<EncodedCall>()
  #shared: RespConnection | null = null
  #opening: Promise<RespConnection> | null = null
  #lastId = 0
  #isClosed = false

  /** The hosts of one handle share `watch` and `lostNodes`. */
  constructor(
    address: HostAddress,
    settings: RemoteSettings,
    watch: ConnectionWatch = new ConnectionWatch(settings.env.clock, settings.policy, 1),
    lostNodes: LostNodes = new LostNodes(),
  ) {
    this.#lostNodes = lostNodes
    lostNodes.subscribe(() => {
      for (const [connection, { node }] of this.#connections)
        if (lostNodes.includes(node)) connection.close(new Error(DECLARED_LOST))
    })
    this.#watch = watch
    this.name = address.name
    this.#address = address
    this.#settings = settings
    const askLoads = { ...controlCall('loads'), database: settings.database }
    this.loadWatch = new LoadWatch(settings.policy, () => this.call(askLoads, null))
  }

  get backlogSignals(): number {
    return this.#shared?.backlogSignals ?? 0
  }

  /** Opens a connection and logs in. A new connection can be silent too, so a second one races it after the attempt timeout. */
  async open(): Promise<RespConnection> {
    const { untilServed, env, policy } = this.#settings
    if (untilServed !== undefined) await untilServed()
    if (this.#isClosed) throw new NotSentError('the database is closed')
    const { promise, resolve, reject } = Promise.withResolvers<RespConnection>()
    const losers = new Set<RespConnection>()
    const attempt = (): void => {
      const connection = this.#dial()
      losers.add(connection)
      this.#logIn(connection).then(() => resolve(connection), reject)
    }
    attempt()
    const timer = env.clock.setTimer(policy.attemptTimeoutMs, attempt)
    try {
      const winner = await promise
      losers.delete(winner)
      return winner
    } catch (error) {
      throw this.#explain(error as Error)
    } finally {
      timer.cancel()
      for (const connection of losers) connection.close()
    }
  }

  async testNewConnection(): Promise<void> {
    const connection = await this.open()
    connection.close()
  }

  /** Closes a connection from `open` if it goes silent. */
  watch(
    connection: RespConnection,
    use: Pick<WatchedConnection, 'expects' | 'needsGrace' | 'ping' | 'onCheck'>,
  ): void {
    const state = this.#connections.get(connection)
    if (state === undefined) return
    state.watched = this.#watch.add({
      ...use,
      host: this,
      received: () => connection.chunksReceived,
      close: (cause) => connection.close(cause),
    })
    connection.onWrite = () => this.#watch.wake()
  }

  /** `signal` drops a call that waits for the connection. For a `wait`, it also asks the node to end the call. */
  call(call: EncodedCall, requestId: RequestId | null, signal?: CancelSignal): Promise<Outcome> {
    const cancelSignal = call.operation === 'wait' ? signal : undefined
    if (this.#shared !== null) return this.#send(this.#shared, call, requestId, cancelSignal)
    return this.#connect().then((connection) => {
      const isDropped = signal?.aborted === true || this.#cancelled.has(call)
      return isDropped ? this.#notSent() : this.#send(connection, call, requestId, cancelSignal)
    })
  }

  #notSent(): Promise<never> {
    return Promise.reject(new NotSentError(`the call was not sent to ${this.name}`))
  }

  #send(
    connection: RespConnection,
    call: EncodedCall,
    requestId: RequestId | null,
    signal: CancelSignal | undefined,
  ): Promise<Outcome> {
    if (connection.failure !== null || signal?.aborted === true) return this.#notSent()
    const id = ++this.#lastId
    const promise = new Promise<Outcome>((resolve, reject) =>
      this.#pending.set(id, { resolve, reject, call }),
    )
    connection.send(callWords(id, call, requestId))
    if (signal === undefined) return promise
    const cancel = (): void => connection.send(callWords(id, controlCall('cancel')))
    return whenSettled(promise, onAbort(signal, cancel))
  }

  /** Asks the node to end a read whose result is no longer needed. */
  cancel(call: EncodedCall): void {
    this.#cancelled.add(call)
    for (const id of this.#pending.keys())
      if (this.#pending.get(id)?.call === call) this.#shared?.send(callWords(id, controlCall('cancel')))
  }

  async probe(withinMs: number): Promise<HealthReport> {
    const [, report] = await this.call(controlCall('report', withinMs), null)
    return JSON.parse(report as string) as HealthReport
  }

  /** Resolves when the node reaches a quorum of any group. Unlike a probe, it waits for an election. */
  async reachQuorum(): Promise<void> {
    // A shared directory has no other node to prefer, and a call must get the refusal of a node that has been replaced.
    if (this.#settings.untilServed !== undefined) return
    const [verdict, result] = await this.call(controlCall('probe'), null)
    if (verdict !== 'answered') throw new NotSentError(`${this.name}: ${result.message}`)
  }

  close(): void {
    this.#isClosed = true
    for (const [connection, { watched }] of this.#connections) {
      watched?.cancel()
      connection.close()
    }
  }

  #dial(): RespConnection {
    const socket = this.#settings.openSocket(this.#address)
    const connection = new RespConnection(socket)
    const state: OpenConnection = { watched: null, node: null }
    this.#connections.set(connection, state)
    socket.once('close', () => {
      state.watched?.cancel()
      this.#connections.delete(connection)
    })
    return connection
  }

  async #logIn(connection: RespConnection): Promise<void> {
    const { setup, policy } = this.#settings
    const state = this.#connections.get(connection) as OpenConnection
    const askHeartbeats = callWords(0, controlCall('ping', this.#watch.heartbeatMs))
    connection.setTimeout(policy.attemptTimeoutMs * SILENT_ATTEMPTS_MAX)
    const sent = [...setup, askHeartbeats].map((words) => connection.call(words))
    const replies = await Promise.all(sent).catch(async (error: unknown) => {
      throw isOtherVersion(error) ? await explainOtherRelease(connection, this.name) : error
    })
    connection.setTimeout(0)
    state.node = this.#lostNodes.learnFrom(replies.at(-1) ?? null)
    if (this.#lostNodes.includes(state.node)) throw new Error(DECLARED_LOST)
  }

  #explain(cause: Error): Error {
    if (cause instanceof HoldfastError || cause instanceof OtherReleaseError) return cause
    if (cause instanceof ReplyError && hasMarker(cause.message, 'unknownCommand'))
      return new NotSentError(
        `${this.name} is not a Holdfast node of release ${CALL_RELEASE}, which this library (${HOLDFAST_VERSION}) requires`,
        {
          cause,
        },
      )
    if (cause instanceof ReplyError && classifyErrorReply(cause.message) !== 'unavailable') return cause
    const message = `cannot connect to ${this.name}: ${describeFailure(cause)}`
    // Report a certificate error separately, because retrying until the deadline cannot fix it.
    const isCertificate = /CERT|SIGNATURE/.test((cause as NodeJS.ErrnoException).code ?? '')
    return isCertificate ? new UntrustedHostError(message, { cause }) : new NotSentError(message, { cause })
  }

  #connect(): Promise<RespConnection> {
    this.#opening ??= this.open()
      .then((connection) => this.#share(connection))
      .finally(() => {
        this.#opening = null
      })
    return this.#opening
  }

  #share(connection: RespConnection): RespConnection {
    if (connection.failure !== null) return connection
    this.watch(connection, {
      expects: () => {
        if (this.#pending.size === 0) return null
        return this.#pending.values().every(({ call }) => call.operation === 'wait') ? 'message' : 'reply'
      },
      needsGrace: () => this.#pending.values().some(({ call }) => call.isUnsafe === true),
      ping: () => connection.send(PING),
      onCheck: () =>
        this.loadWatch.check(
          this.#pending.keys().find((id) => mayAwaitLoad(this.#pending.get(id) as Pending)),
        ),
    })
    connection.onReply = (reply) => this.#receive(connection, reply)
    connection.onClose = (cause) => {
      this.#shared = null
      this.loadWatch.check(undefined)
      for (const { reject } of this.#pending.values()) reject(cause)
      this.#pending.clear()
    }
    this.#shared = connection
    return connection
  }

  #receive(connection: RespConnection, reply: RespReply): void {
    // An error without an ID concerns the connection: its user was revoked, or it exceeded a limit.
    if (isRespError(reply)) {
      connection.close(new Error(`${this.name} replied: ${reply.text}`))
      return
    }
    this.#lostNodes.learnFrom(reply)
    const id = (reply as readonly number[] | null)?.[0] as number
    const pending = this.#pending.get(id)
    pending?.resolve(
      pending.call.operation === 'report'
        ? ['answered', (reply as readonly RespReply[])[1]]
        : decodeOutcome(reply),
    )
    this.#pending.delete(id)
  }
}

/** Excludes control messages, which have no encoded arguments, and blocking commands. */
function mayAwaitLoad({ call }: Pending): boolean {
  return call.bytes > 0 && call.operation !== 'wait'
}

/** The node's certificate was not accepted. Nothing was sent. */
export class UntrustedHostError extends NotSentError {}
