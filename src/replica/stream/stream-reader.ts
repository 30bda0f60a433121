/**
 * The receiving end of a byte stream. It requests the chunks of one part ahead of its consumer, as far as the window allows.
 *
 * Failure model: after a lost connection, the read resumes at the first chunk that has not arrived. It fails with the sender's error,
 * or with `groupUnavailable` after one of its timeouts.
 */
import type { Buffer } from 'node:buffer'
import type { ByteReader } from '../../base/byte-reader.ts'
import type { CancelSignal } from '../../base/cancellation.ts'
import { storageError } from '../../base/errors/errors.ts'
import type { ReplicaId } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import { RequestKind } from '../transport/request-kinds.ts'
import type { Transport } from '../transport/transport.ts'
import type { ReadWindow } from './read-window.ts'
import { type ChunkRange, readChunk, writeRequest } from './stream-codec.ts'

const RETRY_PAUSE_MS = 200

export type ReadOptions = {
  /** Defaults to 0. */
  readonly part?: number
  /** Defaults to 0. */
  readonly offset?: number
  /** The size of the part, if it is known. The read fails if the part ends earlier. */
  readonly endOffset?: number
  /** How long to retry while requests fail, as they do without a connection. Each chunk that arrives restarts this time. */
  readonly retryMs: number
  /** The longest wait for one chunk, including its turn under the copy rate. By default, as long as the connection stays up. */
  readonly timeoutMs?: number
  /** Ends the read at once, with the signal's reason. */
  readonly signal?: CancelSignal
}

export type StreamReaderWorld = { readonly clock: Clock; readonly transport: Pick<Transport, 'request'> }

type Outcome = { readonly data: Buffer } | { readonly error: unknown } | 'lost'
type Requested = { readonly bytes: number; outcome: Outcome | null }

export class StreamReader {
  readonly #world: StreamReaderWorld
  readonly #window: ReadWindow
  readonly #peer: ReplicaId
  readonly #handle: number
  readonly #options: ReadOptions
  /** Consecutive ranges that begin at `#offset` and end at `#requestedOffset`. */
  readonly #requested: Requested[] = []
  /** The consumer has received everything before this. */
  #offset: number
  #requestedOffset: number
  /** Ends the current wait early. */
  #wake: (() => void) | null = null

  constructor(
    world: StreamReaderWorld,
    window: ReadWindow,
    peer: ReplicaId,
    handle: number,
    options: ReadOptions,
  ) {
    this.#world = world
    this.#window = window
    this.#peer = peer
    this.#handle = handle
    this.#options = options
    this.#offset = options.offset ?? 0
    this.#requestedOffset = this.#offset
  }

  async *chunks(): AsyncGenerator<Buffer> {
    const { endOffset, signal } = this.#options
    const onAbort = (): void => this.#wake?.()
    signal?.addEventListener('abort', onAbort)
    this.#window.resetIfStale(this.#world.clock.monotonicMs())
    try {
      while (this.#offset < (endOffset ?? Number.POSITIVE_INFINITY)) {
        const data = await this.#nextChunk()
        const { bytes } = this.#requested.shift() as Requested
        this.#window.free(bytes)
        this.#offset += data.length
        const isLast = data.length < bytes
        if (isLast && endOffset !== undefined) {
          const message = `replica ${this.#peer} sent ${this.#offset} of ${endOffset} bytes`
          throw storageError('peerProtocol', { message })
        }
        if (data.length > 0) yield data
        if (isLast) return
      }
    } finally {
      signal?.removeEventListener('abort', onAbort)
      this.#dropRequests()
    }
  }

  /** Returns the data of the first requested range. */
  async #nextChunk(): Promise<Buffer> {
    const { clock } = this.#world
    const { retryMs, timeoutMs, signal } = this.#options
    for (let retryUntilMs: number | null = null; ;) {
      signal?.throwIfAborted()
      this.#fillWindow()
      const first = this.#requested[0] as Requested
      if (first.outcome === null) await this.#wait(timeoutMs)
      const { outcome } = first
      if (outcome === null) throw this.#unavailable('has stopped sending')
      if (outcome !== 'lost' && 'error' in outcome) throw outcome.error
      if (outcome !== 'lost') return outcome.data
      this.#dropRequests()
      this.#window.reset()
      retryUntilMs ??= clock.monotonicMs() + retryMs
      if (clock.monotonicMs() >= retryUntilMs) throw this.#unavailable('is unreachable')
      await this.#wait(RETRY_PAUSE_MS)
    }
  }

  /** One request is always allowed, because a stream whose consumer has paused may hold the whole window. */
  #fillWindow(): void {
    const { part = 0, endOffset = Number.POSITIVE_INFINITY } = this.#options
    while (this.#requestedOffset < endOffset && (this.#requested.length === 0 || !this.#window.isFull)) {
      const offset = this.#requestedOffset
      this.#request({ part, offset, bytes: Math.min(this.#window.chunkBytes, endOffset - offset) })
    }
  }

  #request(range: ChunkRange): void {
    const { clock, transport } = this.#world
    const requested: Requested = { bytes: range.bytes, outcome: null }
    this.#requested.push(requested)
    this.#requestedOffset += range.bytes
    this.#window.reserve(range.bytes)
    const sentMs = clock.monotonicMs()
    transport.request(
      RequestKind.byteStream,
      this.#peer,
      (writer) => writeRequest(writer, { handle: this.#handle, range }),
      (body) => {
        requested.outcome = body === null ? 'lost' : this.#onResponse(body, range, sentMs)
        if (requested === this.#requested[0]) this.#wake?.()
      },
    )
  }

  #onResponse(body: ByteReader, range: ChunkRange, sentMs: number): Outcome {
    try {
      const { data, heldMs } = readChunk(body, range)
      const nowMs = this.#world.clock.monotonicMs()
      this.#window.onChunk(data.length, Math.max(0, nowMs - sentMs - heldMs), nowMs)
      return { data }
    } catch (error) {
      return { error }
    }
  }

  /** Their responses are ignored from now on. */
  #dropRequests(): void {
    for (const { bytes } of this.#requested.splice(0)) this.#window.free(bytes)
    this.#requestedOffset = this.#offset
  }

  /** Waits for the response to the first request, for at most `timeoutMs`. Throws if the read is cancelled meanwhile. */
  async #wait(timeoutMs: number | undefined): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const timer = timeoutMs === undefined ? null : this.#world.clock.setTimer(timeoutMs, resolve)
    this.#wake = resolve
    await promise
    this.#wake = null
    timer?.cancel()
    this.#options.signal?.throwIfAborted()
  }

  #unavailable(problem: string): Error {
    return storageError('groupUnavailable', {
      message: `replica ${this.#peer}, the source of the copy, ${problem}`,
    })
  }
}
