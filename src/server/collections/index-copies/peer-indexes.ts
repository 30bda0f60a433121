/**
 * Both ends of the request by which a node reads the index files of a peer (docs/internals/formats/peer-frames.md). The sender keeps a
 * file open for its reader, so that a build that replaces the file does not end the copy.
 *
 * Failure model: no request is retried. A peer that does not answer offers nothing, and a failed read ends the copy of that file.
 */
import { Buffer } from 'node:buffer'
import { type ByteReader, MalformedBytes } from '../../../base/byte-reader.ts'
import type { ByteWriter } from '../../../base/byte-writer.ts'
import type { ReplicaId } from '../../../base/ids.ts'
import type { Clock, Timer } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import { type Random, randomHex } from '../../../env/random.ts'
import type { CopyPacer } from '../../../replica/stream/copy-pacer.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import { timedRequest } from '../../../replica/transport/timed-request.ts'
import type { Transport } from '../../../replica/transport/transport.ts'
import type { IndexDirectory } from './index-directory.ts'
import { copyableOf, type IndexEntry, type IndexOffer, type IndexReader, positionOf } from './index-offer.ts'

const Step = { list: 1, open: 2, read: 3, close: 4 } as const
const TIMEOUT_MS = 5_000
/** A read waits for its turn under the copy rate. */
const READ_TIMEOUT_MS = 30_000
/** The sender closes all files after this long without a read. An upload opens a peer's files early, and may send others first. */
const IDLE_MS = 15 * 60_000
/** Beyond this, the sender closes the file that was read least recently. */
const OPEN_FILES_MAX = 64
const HANDLE_BYTES = 8

export type PeerWorld = {
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly transport: Pick<Transport, 'handle' | 'request'>
  readonly pacer: CopyPacer
}

type Response = ((writer: ByteWriter) => void) | null
type OpenFile = { readonly reader: IndexReader; readonly blocks: AsyncIterator<Buffer, void> }

export class PeerIndexes {
  readonly #world: PeerWorld
  readonly #directory: IndexDirectory
  /** By handle, least recently read first. */
  readonly #open = new Map<string, OpenFile>()
  #idleTimer: Timer | null = null
  #isStopped = false

  constructor(world: PeerWorld, directory: IndexDirectory) {
    this.#world = world
    this.#directory = directory
    world.transport.handle(RequestKind.indexFiles, (_from, body, respond) => {
      void this.#answer(body.u8(), body.byteString())
        .catch((error: unknown) => {
          world.logger.info('an index file could not be sent', { reason: String(error) })
          return null
        })
        .then(respond)
    })
  }

  /** The peer's files of one shard, or of all if `prefix` is empty. */
  async offers(peer: ReplicaId, prefix: string): Promise<IndexOffer[]> {
    const listed = await this.#ask(peer, Step.list, prefix, (body) => {
      const entries: IndexEntry[] = []
      while (body.remaining > 0) entries.push(readEntry(body))
      return entries.filter(({ name }) => name.startsWith(prefix))
    })
    return copyableOf(listed ?? []).map((entry) => ({
      ...entry,
      open: () => this.#openRemote(peer, entry.name),
    }))
  }

  stop(): void {
    this.#isStopped = true
    this.#idleTimer?.cancel()
    this.#closeBeyond(0)
  }

  async #openRemote(peer: ReplicaId, wanted: string): Promise<IndexReader> {
    const opened = await this.#ask(peer, Step.open, wanted, (body) => {
      const entry = readEntry(body)
      if (positionOf(entry.name) !== positionOf(wanted)) throw new MalformedBytes('not the requested file')
      return { ...entry, handle: body.byteString() }
    })
    if (opened === null) throw new Error('the peer did not open the file')
    const { name, sizeBytes, handle } = opened
    const read = (): Promise<Buffer | null> =>
      this.#ask(peer, Step.read, handle, (body) => Buffer.from(body.bytes()))
    async function* blocks(): AsyncGenerator<Buffer> {
      for (let offset = 0; offset < sizeBytes; ) {
        const block = await read()
        if (block === null || block.length === 0) throw new Error('the peer stopped sending the file')
        offset += block.length
        yield block
      }
    }
    return {
      name,
      sizeBytes,
      blocks,
      close: async () => void this.#ask(peer, Step.close, handle, () => null),
    }
  }

  async #ask<Result>(
    peer: ReplicaId,
    step: number,
    argument: string,
    read: (body: ByteReader) => Result,
  ): Promise<Result | null> {
    if (this.#isStopped) return null
    return timedRequest(this.#world, peer, {
      kind: RequestKind.indexFiles,
      write: (writer) => {
        writer.u8(step)
        writer.byteString(argument)
      },
      read: (body) => body && read(body),
      timeoutMs: step === Step.read ? READ_TIMEOUT_MS : TIMEOUT_MS,
      timeoutResult: null,
    })
  }

  async #answer(step: number, argument: string): Promise<Response> {
    if (this.#isStopped) return null
    if (step === Step.open) return this.#openLocal(argument)
    if (step === Step.read) return this.#readLocal(argument)
    if (step === Step.close) this.#close(argument)
    if (step !== Step.list) return null
    const offers = await this.#directory.offers(argument)
    return (writer) => {
      for (const offer of offers) writeEntry(writer, offer)
    }
  }

  async #openLocal(name: string): Promise<Response> {
    const reader = await this.#directory.open(name)
    // Random, so that a handle from before a restart names no other file.
    const handle = randomHex(this.#world.random, HANDLE_BYTES)
    this.#keepOpen(handle, { reader, blocks: reader.blocks()[Symbol.asyncIterator]() })
    return (writer) => {
      writeEntry(writer, reader)
      writer.byteString(handle)
    }
  }

  async #readLocal(handle: string): Promise<Response> {
    const file = this.#open.get(handle)
    if (file === undefined) return null
    this.#keepOpen(handle, file)
    const next = await file.blocks.next()
    if (next.done === true) return null
    await this.#world.pacer.take(next.value.length, () => !this.#open.has(handle))
    return (writer) => writer.bytes(next.value)
  }

  #keepOpen(handle: string, file: OpenFile): void {
    this.#open.delete(handle)
    this.#open.set(handle, file)
    this.#closeBeyond(this.#isStopped ? 0 : OPEN_FILES_MAX)
    this.#idleTimer?.cancel()
    if (!this.#isStopped) this.#idleTimer = this.#world.clock.setTimer(IDLE_MS, () => this.#closeBeyond(0))
  }

  #closeBeyond(count: number): void {
    for (const handle of this.#open.keys()) if (this.#open.size > count) this.#close(handle)
  }

  #close(handle: string): void {
    const file = this.#open.get(handle)
    this.#open.delete(handle)
    file?.reader
      .close()
      .catch((error: unknown) =>
        this.#world.logger.info('closing an index file failed', { reason: String(error) }),
      )
  }
}

function writeEntry(writer: ByteWriter, { name, sizeBytes }: IndexEntry): void {
  writer.byteString(name)
  writer.varint(sizeBytes)
}

function readEntry(body: ByteReader): IndexEntry {
  return { name: body.byteString(), sizeBytes: body.varint() }
}
