/**
 * One unary gRPC call on an HTTP/2 stream: it is authenticated from its headers, waits in its connection's call queue, reads
 * its request, executes and replies. The request of a refused call is neither buffered nor decompressed. Replies are never
 * compressed.
 *
 * Failure model: a thrown temporary error becomes UNAVAILABLE, which clients retry. Any other exception is logged and
 * becomes INTERNAL.
 */
import { setMaxListeners } from 'node:events'
import { constants, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2'
import { StorageError } from '../../base/errors/errors.ts'
import { holdRequest, MEMORY_COSTS, type MemoryLease, UNLIMITED_LEASES } from '../../base/memory-lease.ts'
import type { Logger } from '../../env/logger.ts'
import { RequestCharge } from '../limits/connection-slot.ts'
import type { LimitedSession, QueuedCall } from '../limits/grpc-limits.ts'
import { OVERHEAD_BYTES, PUBLIC_REQUEST_BYTES_MAX, REQUEST_BYTES_MAX } from '../limits/limit-settings.ts'
import type { MethodCodec } from './grpc-codec.ts'
import { RequestReader, type RequestReceiver } from './grpc-request-reader.ts'
import type { GrpcMetadata, GrpcService } from './grpc-service.ts'
import { Status, type StatusCode, StatusError } from './grpc-status.ts'

export type GrpcMethod = { readonly service: GrpcService; readonly name: string; readonly codec: MethodCodec }

export type GrpcConnection = {
  /** Unique among the connections of all nodes. */
  readonly id: string
  /** The client's IP address. */
  readonly address: string
  readonly limits: LimitedSession
  readonly logger: Logger
  /** The calls whose handlers are running. */
  readonly executing: Set<GrpcCall>
}

/**
 * How long to wait for a half-close. A client that half-closes does so right after its request; this allows for a TCP
 * retransmission.
 */
const HALF_CLOSE_TIMEOUT_MS = 500
/** The maximum timer delay. Node.js fires a timer with a longer delay immediately. */
const TIMER_MS_MAX = 2 ** 31 - 1
const TIMEOUT_FORMAT = /^(\d+)\s*([HMSmun])$/
const TIMEOUT_UNITS_MS = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 1e-3, n: 1e-6 }

const RESPONSE_HEADERS = {
  ':status': 200,
  'content-type': 'application/grpc+proto',
  'grpc-accept-encoding': 'identity,deflate,gzip',
}
const OK_TRAILERS = { 'grpc-status': String(Status.ok), 'grpc-message': 'OK' }

/** Ends the stream with a status and no message. */
export function sendFailure(stream: ServerHttp2Stream, code: StatusCode, details: string): void {
  const message = encodeURI(details.toWellFormed())
  stream.respond({ ...RESPONSE_HEADERS, 'grpc-status': code, 'grpc-message': message }, { endStream: true })
}

export class GrpcCall implements QueuedCall, RequestReceiver {
  readonly #connection: GrpcConnection
  readonly #method: GrpcMethod
  readonly #stream: ServerHttp2Stream
  readonly #metadata: GrpcMetadata
  readonly #charge: RequestCharge
  readonly #lease: MemoryLease
  #deadline: NodeJS.Timeout | undefined
  /** Set while the handler runs. */
  #controller: AbortController | null = null
  #isStarted = false
  #isAnswered = false
  #isHalfClosed = false
  #wake: (() => void) | null = null

  constructor(
    connection: GrpcConnection,
    method: GrpcMethod,
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
  ) {
    this.#connection = connection
    this.#method = method
    this.#stream = stream
    this.#metadata = (name) => headers[name]?.toString()
    this.#charge = new RequestCharge(connection.limits.slot)
    this.#lease = (method.service.workingMemory?.() ?? UNLIMITED_LEASES).open(MEMORY_COSTS.grpc)
  }

  /**
   * Whether the call can no longer be answered. A stream can be closed or destroyed before it emits `close`, and responding
   * on it would throw.
   */
  get isOver(): boolean {
    return this.#isAnswered || this.#stream.closed || this.#stream.destroyed
  }

  get requestBytesMax(): number {
    return this.#method.service.isPublic === true ? PUBLIC_REQUEST_BYTES_MAX : REQUEST_BYTES_MAX
  }

  open(): void {
    const { limits, address } = this.#connection
    limits.onCallOpen(this)
    this.#stream.on('close', () => this.#onClose())
    this.#charge.set(OVERHEAD_BYTES.request, null)
    const timeout = this.#metadata('grpc-timeout')
    if (timeout !== undefined) this.#setDeadline(timeout)
    if (this.isOver) return
    try {
      const refusal = this.#method.service.refuse?.(this.#metadata, address) ?? null
      if (!(refusal instanceof Promise)) return this.#admit(refusal)
      refusal.then((reply: object | null) => this.#admit(reply)).catch((error) => this.#onError(error))
    } catch (error) {
      this.#onError(error)
    }
  }

  #setDeadline(timeout: string): void {
    const [, count, unit] = TIMEOUT_FORMAT.exec(timeout) ?? []
    if (unit === undefined) return this.fail(Status.internal, `Invalid grpc-timeout value "${timeout}"`)
    const timeoutMs = Number(count) * TIMEOUT_UNITS_MS[unit as keyof typeof TIMEOUT_UNITS_MS]
    const expire = (): void => this.fail(Status.deadlineExceeded, 'Deadline exceeded')
    this.#deadline = setTimeout(expire, Math.min(Math.ceil(timeoutMs), TIMER_MS_MAX))
  }

  #admit(refusal: object | null): void {
    const { limits } = this.#connection
    if (refusal !== null) return this.#reply(refusal)
    if (this.isOver || limits.slot.isClosed) return
    const { isPublic = false } = this.#method.service
    if (isPublic) limits.slot.renew()
    if (isPublic || limits.authenticate()) limits.enqueue(this)
    else this.fail(Status.unavailable, limits.slot.report(limits.slot.refusingLimit))
  }

  start(): void {
    this.#isStarted = true
    if (this.isOver) return
    const encoding = this.#metadata('grpc-encoding') ?? 'identity'
    const reader = new RequestReader(this, this.#stream, this.#charge, encoding)
    this.#stream.on('data', (chunk: Buffer) => reader.onData(chunk))
    this.#stream.on('end', () => {
      this.#isHalfClosed = true
      this.#wake?.()
      if (!reader.isComplete) this.fail(Status.unimplemented, 'the call ended without a request message')
    })
  }

  async holdMemory(requestBytes: number): Promise<void> {
    await holdRequest(this.#lease, requestBytes)?.catch(({ code, name, message, hint }: StorageError) =>
      this.fail(Status.resourceExhausted, `${code} ${name}: ${message}. ${hint}`),
    )
  }

  onAdmitted(bytes: number): void {
    this.#connection.limits.windows.onRequestAdmitted(this, bytes)
  }

  onMessage(message: Buffer): void {
    const { service, name, codec } = this.#method
    const { id, address, executing, limits } = this.#connection
    limits.windows.onRequestEnd(this)
    let request: unknown
    try {
      request = codec.decodeRequest(message)
    } catch (error) {
      return this.fail(Status.internal, `Error deserializing request: ${(error as Error).message}`)
    }
    this.#charge.pin()
    this.#controller = new AbortController()
    const { signal } = this.#controller
    // Disable the listener limit, because a hybrid search adds a listener for each shard of each of its searches.
    setMaxListeners(0, signal)
    executing.add(this)
    const stream = { connection: id, isHalfClosed: () => this.#awaitHalfClose() }
    const onError = (error: unknown): void => {
      if (!(signal.aborted && error === signal.reason)) this.#onError(error)
    }
    try {
      service
        .call(name, request, this.#metadata, { address, signal, stream, lease: this.#lease })
        .then((reply) => this.#reply(reply), onError)
    } catch (error) {
      onError(error)
    }
  }

  async #awaitHalfClose(): Promise<boolean> {
    if (!this.#isHalfClosed && this.#controller !== null) {
      const { promise, resolve } = Promise.withResolvers<void>()
      const timer = setTimeout(resolve, HALF_CLOSE_TIMEOUT_MS)
      this.#wake = resolve
      await promise
      clearTimeout(timer)
      // Wait for one more event loop iteration. After a stall, the timer fires before pending input is read; and a broken stream
      // emits `end` before `close`.
      await new Promise((next) => setImmediate(next))
    }
    return this.#isHalfClosed
  }

  /**
   * Sends the service's reply for an interrupted call, if it has one. Called if the server closes while the handler is
   * running.
   */
  interrupt(): void {
    const reply = this.#method.service.interrupt?.(this.#method.name) ?? null
    if (reply !== null) this.#reply(reply)
  }

  #onError(error: unknown): void {
    const { service, name } = this.#method
    if (error instanceof StatusError) return this.fail(error.code, error.message)
    if (service.isDenial?.(error)) return this.fail(Status.permissionDenied, error.message)
    if (error instanceof StorageError && error.type === 'temporary')
      return this.fail(Status.unavailable, `${error.code} ${error.name}: ${error.message} ${error.hint}`)
    this.#connection.logger.error('a gRPC call failed', { method: `${service.name}/${name}`, error })
    this.fail(Status.internal, 'internal error; see the node log')
  }

  #reply(reply: unknown): void {
    if (this.isOver) return
    let frame: Buffer
    try {
      frame = this.#method.codec.encodeReply(reply)
    } catch (error) {
      return this.#onError(error)
    }
    this.#isAnswered = true
    this.#stopWaiting()
    const stream = this.#stream
    stream.respond(RESPONSE_HEADERS, { waitForTrailers: true })
    stream.on('wantTrailers', () => {
      stream.sendTrailers(OK_TRAILERS)
      this.#discardInput()
    })
    stream.end(frame)
    this.#charge.respond(frame.length, () => {
      stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM)
      stream.destroy()
    })
  }

  /** Ends the call with an error status, and cancels its handler. */
  fail(code: StatusCode, details: string): void {
    if (this.isOver) return
    this.#isAnswered = true
    sendFailure(this.#stream, code, details)
    this.#stopWaiting()?.abort()
    this.#discardInput()
  }

  /** Tells a client that is still sending to stop. */
  #discardInput(): void {
    const stream = this.#stream
    if (stream.readableEnded) return
    stream.resume()
    // Defer the close, because Node.js submits the trailers in its own `setImmediate` callback.
    setImmediate(() => stream.close())
  }

  /** Stops waiting for the deadline and the handler. Returns the controller of a handler that was started. */
  #stopWaiting(): AbortController | null {
    const controller = this.#controller
    this.#controller = null
    clearTimeout(this.#deadline)
    this.#lease.release()
    this.#connection.executing.delete(this)
    this.#wake?.()
    return controller
  }

  #onClose(): void {
    this.#stopWaiting()?.abort()
    this.#charge.release()
    if (!this.#isAnswered) this.#connection.limits.onCallCancelled()
    this.#connection.limits.onCallClose(this, this.#isStarted)
  }
}
