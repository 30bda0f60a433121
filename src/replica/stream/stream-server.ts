/**
 * The sending end of one byte stream. It answers requests for chunks in order of arrival, each after its turn under the copy rate,
 * so it holds one chunk at a time. It keeps no position: a reader resumes by requesting an earlier offset.
 *
 * Failure model: an error of the source fails only the request that met it. A source without requests is closed after its idle
 * timeout, on the assumption that its reader is gone.
 */
import assert from 'node:assert/strict'
import { type StorageError, storageError, toStorageError } from '../../base/errors/errors.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import type { Respond } from '../transport/transport.ts'
import type { CopyPacer } from './copy-pacer.ts'
import { type ChunkRange, writeChunk, writeError } from './stream-codec.ts'

/** Further requests are rejected, and their reader retries. A reader's window holds far fewer. */
const QUEUED_REQUESTS_MAX = 256

/** Bytes that a peer can read, in numbered parts such as the passes over a frozen state. */
export type StreamSource = {
  /**
   * Returns `bytes` bytes, or fewer at the end of the part. Calls do not overlap, and the result need only stay valid until the next
   * one. The arguments come from the peer, so the source throws if it has no such part.
   */
  read(part: number, offset: number, bytes: number): Promise<Uint8Array>
  /** Called once, and never during a read. */
  close(): Promise<void>
}

export type StreamServerWorld = { readonly clock: Clock; readonly logger: Logger; readonly pacer: CopyPacer }

type Queued = { readonly range: ChunkRange; readonly respond: Respond; readonly arrivedMs: number }

export class ServedStream {
  /** Names the stream in a reader's requests. */
  readonly handle: number
  readonly #world: StreamServerWorld
  readonly #source: StreamSource
  readonly #idleMs: number
  readonly #onClosed: () => void
  /** The requests that wait behind the one being answered, oldest first. */
  #queue: Queued[] = []
  /** Resolves when the queue is empty. Null while no request is being answered. */
  #answering: Promise<void> | null = null
  #idleTimer: Timer | null = null
  #closing: Promise<void> | null = null

  constructor(
    world: StreamServerWorld,
    handle: number,
    source: StreamSource,
    { idleMs, onClosed }: { readonly idleMs: number; readonly onClosed: () => void },
  ) {
    this.#world = world
    this.handle = handle
    this.#source = source
    this.#idleMs = idleMs
    this.#onClosed = onClosed
    this.touch()
  }

  get isOpen(): boolean {
    return this.#closing === null
  }

  /** Restarts the idle timeout, which does not run while a request is being answered. */
  touch(): void {
    this.#idleTimer?.cancel()
    if (!this.isOpen || this.#answering !== null) return
    this.#idleTimer = this.#world.clock.setTimer(this.#idleMs, () => void this.close())
  }

  /** Resolves once the source is closed. It never rejects. */
  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  onRequest(range: ChunkRange, respond: Respond): void {
    assert(this.isOpen)
    // A reader that goes back has lost its connection. Its earlier requests would spend the copy rate on responses that nobody receives.
    const isSuperseded = ({ range: { part, offset } }: Queued): boolean =>
      part === range.part && offset >= range.offset
    for (const queued of this.#queue.filter(isSuperseded)) queued.respond(null)
    this.#queue = this.#queue.filter((queued) => !isSuperseded(queued))
    if (this.#queue.length >= QUEUED_REQUESTS_MAX) return respond(null)
    this.#queue.push({ range, respond, arrivedMs: this.#world.clock.monotonicMs() })
    this.#idleTimer?.cancel()
    this.#answering ??= this.#answerAll()
  }

  async #answerAll(): Promise<void> {
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift())
      await this.#answer(next)
    this.#answering = null
    this.touch()
  }

  async #answer({ range, respond, arrivedMs }: Queued): Promise<void> {
    const { clock, pacer } = this.#world
    const isClosing = (): boolean => !this.isOpen
    try {
      if (isClosing()) throw unknownStream()
      const data = await this.#source.read(range.part, range.offset, range.bytes)
      assert(data.length <= range.bytes)
      if (data.length > 0) await pacer.take(data.length, isClosing)
      if (isClosing()) throw unknownStream()
      const heldMs = Math.floor(clock.monotonicMs() - arrivedMs)
      respond((writer) => writeChunk(writer, { heldMs, data }))
    } catch (error) {
      respond((writer) => writeError(writer, toStorageError(error)))
    }
  }

  async #close(): Promise<void> {
    this.#idleTimer?.cancel()
    await this.#answering
    await this.#source
      .close()
      .catch((error: unknown) =>
        this.#world.logger.warning('closing the source of a byte stream failed', { reason: String(error) }),
      )
    this.#onClosed()
  }
}

export function unknownStream(): StorageError {
  return storageError('groupUnavailable', {
    message: 'the source of the copy has expired, or its node has restarted',
  })
}
