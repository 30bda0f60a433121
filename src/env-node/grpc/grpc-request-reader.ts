/**
 * Reads the request of a unary gRPC call within the size limit and the memory budget. A large request stays unread until there is memory
 * for it (limits/upload-queue.ts).
 *
 * The request is complete after its first message, even if the client has not half-closed: Go servers do not wait for the half-close, and
 * the Milvus Node.js client omits it on retries. Further messages are discarded.
 *
 * Failure model: a request that is refused for memory fails with UNAVAILABLE before it executes, so clients may retry.
 */
import type { ServerHttp2Stream } from 'node:http2'
import { createGunzip, createInflate } from 'node:zlib'
import { UNLEASED_BYTES_MAX } from '../../base/memory-plan.ts'
import type { RequestCharge } from '../limits/connection-slot.ts'
import { OVERHEAD_BYTES } from '../limits/limit-settings.ts'
import { PREFIX_BYTES } from './grpc-codec.ts'
import { Status, type StatusCode } from './grpc-status.ts'

export type RequestReceiver = {
  /** True once the call has a reply or a status, or its stream has closed. */
  readonly isOver: boolean
  readonly requestBytesMax: number
  /** Waits for the working memory of a request. Fails the call if it does not fit. Never rejects. */
  holdMemory(requestBytes: number): Promise<void>
  /** The rest of the request may now be read. */
  onAdmitted(bytes: number): void
  onMessage(message: Buffer): void
  fail(code: StatusCode, details: string): void
}

const DECOMPRESSORS = new Map([
  ['gzip', createGunzip],
  ['deflate', createInflate],
])

export class RequestReader {
  readonly #receiver: RequestReceiver
  readonly #stream: ServerHttp2Stream
  readonly #charge: RequestCharge
  readonly #encoding: string
  #chunks: Buffer[] = []
  #receivedBytes = 0
  /** The length of the message with its prefix; zero until the prefix has arrived. */
  #frameBytes = 0
  #isCompressed = false
  #isComplete = false

  /** `encoding`: the `grpc-encoding` header. */
  constructor(receiver: RequestReceiver, stream: ServerHttp2Stream, charge: RequestCharge, encoding: string) {
    this.#receiver = receiver
    this.#stream = stream
    this.#charge = charge
    this.#encoding = encoding
  }

  /** The whole message has arrived, although it may still be decompressing. */
  get isComplete(): boolean {
    return this.#isComplete
  }

  onData(chunk: Buffer): void {
    if (this.#isComplete || this.#receiver.isOver) return
    this.#chunks.push(chunk)
    this.#receivedBytes += chunk.length
    this.#charge.onData()
    if (this.#frameBytes > 0) return this.#advance()
    if (this.#receivedBytes < PREFIX_BYTES) return
    const prefix = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks, PREFIX_BYTES)
    const messageBytes = prefix.readUInt32BE(1)
    if (messageBytes > this.#receiver.requestBytesMax) return this.#refuseSize(messageBytes)
    this.#isCompressed = prefix[0] === 1 && this.#encoding !== 'identity'
    this.#frameBytes = PREFIX_BYTES + messageBytes
    if (this.#receivedBytes >= this.#frameBytes) return this.#advance()
    this.#stream.pause()
    this.#charge.queueBody(OVERHEAD_BYTES.request + messageBytes, () => void this.#resume(messageBytes))
  }

  async #resume(messageBytes: number): Promise<void> {
    await this.#receiver.holdMemory(messageBytes)
    this.#charge.onData()
    if (!this.#receiver.isOver) this.#chargeRequest(0)
    if (!this.#receiver.isOver) this.#receiver.onAdmitted(messageBytes)
    this.#stream.resume()
  }

  #advance(): void {
    this.#chargeRequest(0)
    if (this.#receiver.isOver || this.#receivedBytes < this.#frameBytes) return
    // Copy even a single chunk, because a view of it would keep the socket's whole read buffer alive.
    const message = Buffer.concat(this.#chunks, this.#frameBytes).subarray(PREFIX_BYTES)
    this.#chunks = []
    this.#isComplete = true
    if (this.#isCompressed) void this.#decompress(message)
    else if (message.length <= UNLEASED_BYTES_MAX) this.#receiver.onMessage(message)
    else void this.#deliverLarge(message)
  }

  /** The lease of a slow upload has stopped counting, so the request is held again before it is decoded. */
  async #deliverLarge(message: Buffer): Promise<void> {
    await this.#receiver.holdMemory(message.length)
    if (!this.#receiver.isOver) this.#receiver.onMessage(message)
  }

  /**
   * Charges the declared length to the memory budget immediately, so that a request that does not fit is rejected before it
   * is buffered.
   */
  #chargeRequest(decompressedBytes: number): void {
    this.#charge.set(OVERHEAD_BYTES.request + this.#frameBytes + decompressedBytes, this.#onReclaim)
  }

  readonly #onReclaim = (details: string): void => {
    this.#chunks = []
    this.#receiver.fail(Status.unavailable, details)
  }

  /** Keeps the wording of gRPC's own servers, which clients may match. */
  #refuseSize(messageBytes: number): void {
    const sizes = `Received message larger than max (${messageBytes} vs ${this.#receiver.requestBytesMax})`
    this.#receiver.fail(Status.resourceExhausted, `${this.#charge.slot.report('request-size')}. ${sizes}`)
  }

  async #decompress(message: Buffer): Promise<void> {
    const receiver = this.#receiver
    const decompressor = DECOMPRESSORS.get(this.#encoding)?.()
    if (decompressor === undefined)
      return receiver.fail(Status.unimplemented, `unsupported message encoding "${this.#encoding}"`)
    const chunks: Buffer[] = []
    let bytes = 0
    try {
      for await (const chunk of decompressor.end(message) as AsyncIterable<Buffer>) {
        bytes += chunk.length
        if (receiver.isOver || bytes > receiver.requestBytesMax) break
        chunks.push(chunk)
        this.#chargeRequest(bytes)
        await receiver.holdMemory(bytes)
      }
    } catch (error) {
      return receiver.fail(Status.internal, `decompression failed: ${(error as Error).message}`)
    }
    if (receiver.isOver) return
    if (bytes <= receiver.requestBytesMax) receiver.onMessage(Buffer.concat(chunks))
    else receiver.fail(Status.resourceExhausted, this.#charge.slot.report('decompressed-size'))
  }
}
