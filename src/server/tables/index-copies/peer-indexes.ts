/**
 * Both ends of the request by which a node lists and opens the index files of a peer (docs/internals/formats/peer-frames.md). The
 * contents travel on a byte stream. The sender keeps a file open for its reader, so that a build that replaces the file does not end
 * the copy.
 *
 * Failure model: a peer that does not answer offers nothing. The copy of a file resumes after a short loss of the connection, and
 * any other failure ends it.
 */
import { type ByteReader, MalformedBytes } from '../../../base/byte-reader.ts'
import type { ByteWriter } from '../../../base/byte-writer.ts'
import { Cancellation } from '../../../base/cancellation.ts'
import { storageError } from '../../../base/errors/errors.ts'
import type { ReplicaId } from '../../../base/ids.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import type { ByteStreams } from '../../../replica/stream/byte-streams.ts'
import type { ServedStream, StreamSource } from '../../../replica/stream/stream-server.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import { timedRequest } from '../../../replica/transport/timed-request.ts'
import type { Transport } from '../../../replica/transport/transport.ts'
import type { IndexDirectory } from './index-directory.ts'
import { copyableOf, type IndexEntry, type IndexOffer, type IndexReader, positionOf } from './index-offer.ts'

/** Steps 3 and 4 are retired; never reuse the numbers. */
const Step = { list: 1, open: 2 } as const
const TIMEOUT_MS = 5_000
/** A chunk waits for its turn under the copy rate. */
const READ_TIMEOUT_MS = 60_000
/** How long a copy waits for a lost connection. It is short, because a table may be loading and other peers have the file too. */
const RETRY_MS = 5_000
/** The sender closes all files after this long without a read. An upload opens a peer's files early, and may send others first. */
const IDLE_MS = 15 * 60_000
/** Beyond this, the sender closes the file that was read least recently. */
const OPEN_FILES_MAX = 64

export type PeerWorld = {
  readonly clock: Clock
  readonly logger: Logger
  readonly transport: Pick<Transport, 'handle' | 'request'>
  readonly streams: ByteStreams
}

type Response = ((writer: ByteWriter) => void) | null

export class PeerIndexes {
  readonly #world: PeerWorld
  readonly #directory: IndexDirectory
  /** By the stream's handle, in decimal as on the wire. The file that was read least recently comes first. */
  readonly #open = new Map<string, ServedStream>()
  readonly #stopped = new Cancellation()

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
    const listed = await this.#ask(peer, Step.list, prefix, TIMEOUT_MS, (body) => {
      const entries: IndexEntry[] = []
      while (body.remaining > 0) entries.push(readEntry(body))
      return entries.filter(({ name }) => name.startsWith(prefix))
    })
    return copyableOf(listed ?? []).map((entry) => ({
      ...entry,
      open: () => this.#openRemote(peer, entry.name),
    }))
  }

  /** Ends this node's reads. The files that it sends close with the node's byte streams. */
  stop(): void {
    this.#stopped.abort(storageError('cancelled', { message: 'the node is stopping' }))
  }

  async #openRemote(peer: ReplicaId, wanted: string): Promise<IndexReader> {
    const { streams } = this.#world
    const opened = await this.#ask(peer, Step.open, wanted, TIMEOUT_MS, (body) => {
      const [entry, handle] = [readEntry(body), body.byteString()]
      if (positionOf(entry.name) !== positionOf(wanted)) throw new MalformedBytes('not the requested file')
      if (!/^\d{1,15}$/.test(handle)) throw new MalformedBytes('not the handle of a stream')
      return { entry, handle }
    })
    if (opened === null) throw new Error('the peer did not open the file')
    const { entry, handle } = opened
    const limits = { retryMs: RETRY_MS, timeoutMs: READ_TIMEOUT_MS, signal: this.#stopped }
    return {
      ...entry,
      blocks: () => streams.read(peer, Number(handle), { ...limits, endOffset: entry.sizeBytes }),
      close: async () => streams.release(peer, Number(handle)),
    }
  }

  async #ask<Result>(
    peer: ReplicaId,
    step: number,
    argument: string,
    timeoutMs: number,
    read: (body: ByteReader) => Result,
  ): Promise<Result | null> {
    if (this.#stopped.aborted) return null
    return timedRequest(this.#world, peer, {
      kind: RequestKind.indexFiles,
      write: (writer) => {
        writer.u8(step)
        writer.byteString(argument)
      },
      read: (body) => body && read(body),
      timeoutMs,
      timeoutResult: null,
    })
  }

  async #answer(step: number, argument: string): Promise<Response> {
    if (this.#stopped.aborted) return null
    if (step === Step.open) return this.#openLocal(argument)
    if (step !== Step.list) return null
    const offers = await this.#directory.offers(argument)
    return (writer) => {
      for (const offer of offers) writeEntry(writer, offer)
    }
  }

  async #openLocal(name: string): Promise<Response> {
    const { streams } = this.#world
    const file = await this.#directory.open(name)
    const source: StreamSource = {
      read: (_part, offset, bytes) => {
        this.#use(handle)
        return file.read(offset, bytes)
      },
      close: () => {
        this.#open.delete(handle)
        return file.close()
      },
    }
    const stream = streams.serve(source, IDLE_MS)
    const handle = String(stream.handle)
    this.#open.set(handle, stream)
    for (const oldest of [...this.#open.values()].slice(0, -OPEN_FILES_MAX)) void oldest.close()
    return (writer) => {
      writeEntry(writer, file)
      writer.byteString(handle)
    }
  }

  /** Records a read of one file, which restarts the idle timeout of all. */
  #use(handle: string): void {
    const file = this.#open.get(handle)
    this.#open.delete(handle)
    if (file !== undefined) this.#open.set(handle, file)
    for (const stream of this.#open.values()) stream.touch()
  }
}

function writeEntry(writer: ByteWriter, { name, sizeBytes }: IndexEntry): void {
  writer.byteString(name)
  writer.varint(sizeBytes)
}

function readEntry(body: ByteReader): IndexEntry {
  return { name: body.byteString(), sizeBytes: body.varint() }
}
