/**
 * One node of a remote database. Calls share one connection, on which replies arrive in any order.
 *
 * Failure model: it never resends. A call rejects with `NotSentError` if it was not written to a socket, with a `ReplyError`
 * if the login was refused, and with any other error if the connection failed while the call was in progress.
 */

import type { Outcome } from '../../api/wire/protocol.ts'
import { InFlight } from '../../base/in-flight.ts'
import type { Endpoint } from '../../client/host-pool.ts'
import type { HostAddress } from '../../client/policy.ts'
import { classifyErrorReply, NotSentError } from '../../client/redis-errors.ts'
import type { RequestId } from '../../client/request-ids.ts'
import { ReplyError, RespConnection } from '../../client/resp-connection.ts'
import { isRespError, type RespReply } from '../../client/resp-parser.ts'
import { describeFailure } from '../../client/tls-socket.ts'
import type { Timer } from '../../env/clock.ts'
import { startPeriodicTask } from '../../env/periodic-task.ts'
import { callWords, controlCall, decodeOutcome, type EncodedCall } from './call-frames.ts'
import type { RemoteSettings } from './connect-options.ts'

/** A connection that ignores pings for this many attempt timeouts is replaced. */
export const SILENT_ATTEMPTS_MAX = 5
export const PING = callWords(0, controlCall('ping'))
/** Matches an error reply during connection setup which means that the client should try another node. */
const CANNOT_SERVE = /^ERR (unknown command|this node supports only)/

/** Under memory pressure, a node stops reading from a connection that has more than this many request bytes in progress. */
const BUSY_BYTES = 256 * 1024

type Pending = PromiseWithResolvers<Outcome> & { readonly call: EncodedCall }

export class RemoteHost implements Endpoint {
  readonly name: string
  /** As of the last probe; 0 if the node reported none. */
  clusterVersion = 0
  readonly #address: HostAddress
  readonly #settings: RemoteSettings
  readonly #connections = new Set<RespConnection>()
  readonly #pending = new InFlight<number, Pending>()
  /** The reads that ended while they were waiting for the connection. */
  readonly #cancelled = new WeakSet<EncodedCall>()
  #shared: RespConnection | null = null
  #opening: Promise<RespConnection> | null = null
  #lastId = 0
  #isClosed = false

  constructor(address: HostAddress, settings: RemoteSettings) {
    this.name = address.name
    this.#address = address
    this.#settings = settings
  }

  /** Opens a connection and logs in. */
  async open(): Promise<RespConnection> {
    const { untilServed, openSocket, setup, policy } = this.#settings
    if (untilServed !== undefined) await untilServed()
    if (this.#isClosed) throw new NotSentError('the database is closed')
    const socket = openSocket(this.#address)
    const connection = new RespConnection(socket).setTimeout(policy.attemptTimeoutMs * SILENT_ATTEMPTS_MAX)
    this.#connections.add(connection)
    socket.once('close', () => this.#connections.delete(connection))
    try {
      await Promise.all([...setup, PING].map((words) => connection.call(words)))
      return connection.setTimeout(0)
    } catch (error) {
      connection.close()
      throw this.#explain(error as Error)
    }
  }

  /** `signal` asks the node to end the call early. `dropSignal` ends only a call that waits for the connection. */
  async call(
    call: EncodedCall,
    requestId: RequestId | null,
    signal?: AbortSignal,
    dropSignal?: AbortSignal,
  ): Promise<Outcome> {
    const waits = this.#shared === null
    const connection = this.#shared ?? (await this.#connect())
    const isDropped = waits && (dropSignal?.aborted === true || this.#cancelled.has(call))
    if (connection.failure !== null || signal?.aborted === true || isDropped)
      throw new NotSentError(`the call was not sent to ${this.name}`)
    const id = ++this.#lastId
    const { promise, resolve, reject } = Promise.withResolvers<Outcome>()
    this.#pending.set(id, { promise, resolve, reject, call })
    connection.send(callWords(id, call, requestId))
    if (signal === undefined) return promise
    const cancel = (): void => connection.send(callWords(id, controlCall('cancel')))
    signal.addEventListener('abort', cancel)
    return promise.finally(() => signal.removeEventListener('abort', cancel))
  }

  /** Asks the node to end a read whose result is no longer needed. */
  cancel(call: EncodedCall): void {
    this.#cancelled.add(call)
    for (const id of this.#pending.keys())
      if (this.#pending.get(id)?.call === call) this.#shared?.send(callWords(id, controlCall('cancel')))
  }

  async probe(): Promise<void> {
    const [verdict, result] = await this.call(controlCall('probe'), null)
    if (verdict !== 'answered') throw new NotSentError(`${this.name}: ${result.message}`)
    if (typeof result === 'number') this.clusterVersion = result
  }

  close(): void {
    this.#isClosed = true
    for (const connection of this.#connections) connection.close()
  }

  #explain(cause: Error): Error {
    if (cause instanceof ReplyError && CANNOT_SERVE.test(cause.message))
      return new NotSentError(`${this.name} does not support this version of connect(); upgrade it`, {
        cause,
      })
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
    const watchdog = this.#watch(connection)
    connection.onReply = (reply) => this.#receive(connection, reply)
    connection.onClose = (cause) => {
      watchdog.cancel()
      this.#shared = null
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
    const id = (reply as readonly number[] | null)?.[0] as number
    this.#pending.get(id)?.resolve(decodeOutcome(reply))
    this.#pending.delete(id)
  }

  /**
   * Pings a silent connection, and closes it if it stays silent. Counts timer intervals instead of elapsed time, so that a
   * stall of this process is not mistaken for a stall of the node.
   */
  #watch(connection: RespConnection): Timer {
    const { addresses, policy, env } = this.#settings
    const { attemptTimeoutMs, deadlineMs } = policy
    let [seen, silentIntervals] = [0, 0]
    return startPeriodicTask(env.clock, attemptTimeoutMs, () => {
      silentIntervals = connection.chunksReceived === seen && this.#pending.size > 0 ? silentIntervals + 1 : 0
      seen = connection.chunksReceived
      if (silentIntervals === 1) connection.send(PING)
      if (silentIntervals < SILENT_ATTEMPTS_MAX) return
      // A node that is busy with large calls stops reading and does not see the ping, so give it until the deadline.
      const isBusy = this.#pending.values().reduce((sum, { call }) => sum + call.bytes, 0) > BUSY_BYTES
      if ((!isBusy && addresses.length > 1) || silentIntervals * attemptTimeoutMs >= deadlineMs)
        connection.close(new Error(`${this.name} does not reply`))
    })
  }
}

/** The node's certificate was not accepted. Nothing was sent. */
export class UntrustedHostError extends NotSentError {}
