/**
 * Applies the limits to the HTTP/2 sessions and the calls of a gRPC server.
 *
 * A connection runs `RUNNING_CALLS_MAX` calls at a time, so that another client waits behind no more of them. Further calls, and large
 * requests without memory (upload-queue.ts), stay unread.
 *
 * Failure model: a call that is refused for memory or connections fails with UNAVAILABLE before it executes, so clients may retry.
 */
import assert from 'node:assert/strict'
import { constants, type Http2Server, type Http2Session, type ServerHttp2Stream } from 'node:http2'
import { createGunzip, createInflate } from 'node:zlib'
import { type Server, type ServerInterceptingCallInterface, status } from '@grpc/grpc-js'
import type { PortLimiter } from './client-limits.ts'
import { type ConnectionSlot, RequestCharge } from './connection-slot.ts'
import { baseCallOf, http2ServerOf } from './grpc-internals.ts'
import {
  HEADER_BYTES_MAX,
  OVERHEAD_BYTES,
  REQUEST_BYTES_MAX,
  UNAUTHENTICATED_STREAMS_MAX,
} from './limit-settings.ts'

type LimitedSession = {
  readonly slot: ConnectionSlot
  readonly streamsMax: number
  openStreams: number
  hasReachedMax: boolean
  runningCalls: number
  /** Starts each call that waits for its turn, in arrival order. */
  readonly waitingCalls: Set<() => void>
}

const RUNNING_CALLS_MAX = 128
/** A compression flag and a length. */
const PREFIX_BYTES = 5
const DECOMPRESSORS = new Map([
  ['gzip', createGunzip],
  ['deflate', createInflate],
])

const sessions = new WeakMap<Http2Session, LimitedSession>()

/** Call once the server has its connection injector. */
export function limitSessions(server: Server, limiter: PortLimiter): void {
  const { streamsMax } = limiter.settings
  const http2 = http2ServerOf(server)
  http2.updateSettings({
    maxConcurrentStreams: Math.min(UNAUTHENTICATED_STREAMS_MAX, streamsMax),
    maxHeaderListSize: HEADER_BYTES_MAX,
  })
  skipClosedStreams(http2)
  http2.on('session', (session) => {
    const slot = limiter.slotOf(session.socket)
    if (slot === null) return session.destroy()
    sessions.set(session, {
      slot,
      streamsMax,
      openStreams: 0,
      hasReachedMax: false,
      runningCalls: 0,
      waitingCalls: new Set(),
    })
    slot.attach({
      close: (message) => {
        // Clients reconnect after NO_ERROR. They would fail their calls after ENHANCE_YOUR_CALM.
        if (!session.destroyed) session.goaway(constants.NGHTTP2_NO_ERROR, 0, Buffer.from(message))
        // Not inside a callback of nghttp2, which would drop the frame.
        setImmediate(() => session.destroy())
      },
    })
    slot.addOverhead('http2')
  })
}

/**
 * Node.js parses the first bytes of a connection before it emits their streams, so a stream can be closed when it is emitted.
 * It then has no session, and a response to it throws.
 */
function skipClosedStreams(http2: Http2Server): void {
  const [handle, ...others] = http2.listeners('stream')
  assert(handle !== undefined && others.length === 0)
  http2.removeAllListeners('stream').on('stream', (stream, headers) => {
    if (stream.destroyed || stream.closed) stream.on('error', () => {}).destroy()
    else Reflect.apply(handle, http2, [stream, headers])
  })
}

/** The limits of one call. Its request stays unread until `admit`. */
export class CallLimits {
  readonly #call: ServerInterceptingCallInterface
  readonly #stream: ServerHttp2Stream
  readonly #session: LimitedSession
  readonly #charge: RequestCharge
  #receivedBytes = 0
  #declaredBytes = 0
  #decompressedBytes = 0
  #isExecuting = false
  #isOver = false
  #isRunning = false
  #startReading: (() => void) | null = null

  constructor(call: ServerInterceptingCallInterface) {
    const base = baseCallOf(call)
    const session = sessions.get(base.stream.session as Http2Session) ?? assert.fail('a session has a slot')
    this.#call = call
    this.#stream = base.stream
    this.#session = session
    this.#charge = new RequestCharge(session.slot)
    base.decompressMessage = (message, encoding) =>
      encoding === 'identity' ? message.subarray(PREFIX_BYTES) : this.#decompress(message, encoding)
    // HTTP/2 makes the client queue further calls, so there is no refusal to count.
    if (++session.openStreams === session.streamsMax && !session.hasReachedMax) {
      session.hasReachedMax = true
      session.slot.report('max-concurrent-streams')
    }
    base.stream.once('close', () => {
      session.openStreams--
      this.#isOver = true
      this.#charge.release()
      this.#passTurn()
    })
    this.#charge.set(OVERHEAD_BYTES.request, null)
  }

  /** The credentials are valid. Calls `read` when it is the call's turn, unless it has been refused or has ended. */
  admit(read: () => void): void {
    const { slot, streamsMax } = this.#session
    if (this.#isOver || slot.isClosed) return
    if (!slot.isAuthenticated) {
      if (slot.authenticate()) this.#stream.session?.settings({ maxConcurrentStreams: streamsMax })
      else this.#refuse(slot.report('max-connections'))
    }
    if (this.#isOver) return
    this.#startReading = () => {
      this.#isRunning = true
      this.#session.runningCalls++
      if (this.#isOver) return
      this.#stream.prependListener('data', (chunk: Buffer) => this.#onData(chunk))
      read()
    }
    if (this.#session.runningCalls < RUNNING_CALLS_MAX) this.#startReading()
    else this.#session.waitingCalls.add(this.#startReading)
  }

  #passTurn(): void {
    const { waitingCalls } = this.#session
    if (!this.#isRunning) {
      if (this.#startReading !== null) waitingCalls.delete(this.#startReading)
      return
    }
    this.#session.runningCalls--
    const [next] = waitingCalls
    if (next === undefined) return
    waitingCalls.delete(next)
    next()
  }

  /** The request is complete. False: it has been refused. */
  execute(): boolean {
    this.#isExecuting = true
    this.#charge.pin()
    return !this.#isOver
  }

  /** The reply has been written to the stream. */
  onReply(): void {
    this.#charge.respond(this.#stream.writableLength, () => this.#reset())
  }

  /** The status has been sent. Tells a client that is still sending to stop. */
  onEnd(): void {
    this.#isOver = true
    // Node.js submits the trailers in an immediate of its own.
    if (!this.#stream.readableEnded) setImmediate(() => this.#stream.close())
  }

  #onData(chunk: Buffer): void {
    if (this.#isOver) return
    const hasLength = this.#receivedBytes === 0 && chunk.length >= PREFIX_BYTES
    if (hasLength) this.#declaredBytes = chunk.readUInt32BE(1)
    if (this.#declaredBytes > REQUEST_BYTES_MAX) return this.#refuseSize()
    this.#receivedBytes += chunk.length
    this.#charge.onData()
    if (hasLength && this.#declaredBytes > chunk.length) this.#queueBody()
    else this.#chargeRequest()
  }

  #queueBody(): void {
    this.#stream.pause()
    this.#charge.queueBody(OVERHEAD_BYTES.request + this.#declaredBytes, () => {
      if (!this.#isOver) this.#chargeRequest()
      this.#stream.resume()
    })
  }

  /** The declared length counts at once, so that a request that does not fit is refused before it is buffered. */
  #chargeRequest(): void {
    const bytes = Math.max(this.#declaredBytes + PREFIX_BYTES, this.#receivedBytes) + this.#decompressedBytes
    this.#charge.set(OVERHEAD_BYTES.request + bytes, this.#isExecuting ? null : this.#refuse)
  }

  readonly #refuse = (details: string): void => {
    this.#isOver = true
    this.#call.sendStatus({ code: status.UNAVAILABLE, details })
  }

  /** Keeps the wording of gRPC's own servers, which clients may match. */
  #refuseSize(): void {
    const sizes = `Received message larger than max (${this.#declaredBytes} vs ${REQUEST_BYTES_MAX})`
    const details = `${this.#session.slot.report('request-size')}. ${sizes}`
    this.#isOver = true
    this.#call.sendStatus({ code: status.RESOURCE_EXHAUSTED, details })
  }

  #reset(): void {
    this.#stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM)
    this.#stream.destroy()
  }

  async #decompress(message: Buffer, encoding: string): Promise<Buffer> {
    const decompressor = DECOMPRESSORS.get(encoding)?.()
    if (decompressor === undefined)
      throw failure(status.UNIMPLEMENTED, `unsupported message encoding "${encoding}"`)
    const chunks: Buffer[] = []
    try {
      for await (const chunk of decompressor.end(message.subarray(PREFIX_BYTES)) as AsyncIterable<Buffer>) {
        this.#decompressedBytes += chunk.length
        if (this.#isOver || this.#decompressedBytes > REQUEST_BYTES_MAX) break
        chunks.push(chunk)
        this.#chargeRequest()
      }
    } catch (error) {
      throw failure(status.INTERNAL, `decompression failed: ${(error as Error).message}`)
    }
    if (this.#isOver) throw failure(status.CANCELLED, 'the call has ended')
    if (this.#decompressedBytes <= REQUEST_BYTES_MAX) return Buffer.concat(chunks)
    throw failure(status.RESOURCE_EXHAUSTED, this.#session.slot.report('decompressed-size'))
  }
}

function failure(code: status, details: string): Error {
  return Object.assign(new Error(details), { code, details })
}
