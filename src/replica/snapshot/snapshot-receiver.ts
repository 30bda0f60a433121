/**
 * Receives a snapshot chunk by chunk into an epoch that is not yet visible to reads, and offers it to Raft
 * when it is complete (docs/internals/formats/snapshot-stream.md).
 *
 * Each group receives one snapshot at a time, and a newer one replaces an older one. A snapshot from an
 * earlier term is abandoned, because its sender has been deposed and will not finish it. Abandoned data is
 * removed from the engine immediately, or at the next startup after a crash.
 */
import type { ByteReader } from '../../base/byte-reader.ts'
import type { ByteString } from '../../base/bytes.ts'
import { storageError } from '../../base/errors/errors.ts'
import type { ReplicaId } from '../../base/ids.ts'
import type { LogPosition, Term } from '../../base/log-entry.ts'
import type { Logger } from '../../env/logger.ts'
import { type AppliedRecord, decodeApplied } from '../state/engine-records.ts'
import type { StateStore } from '../state/state-store.ts'
import { StoredHash } from '../state/stored-hash.ts'
import type { Respond } from '../transport/transport.ts'
import { type RaftSnapshotUpdate, readBegin, readChunk, readEnd, readUpdate } from './snapshot-codec.ts'

export type ReceivedRaftSnapshot = { readonly applied: AppliedRecord; readonly hash: StoredHash }

type Receiving = {
  readonly number: number
  readonly from: ReplicaId
  readonly term: Term
  applied: AppliedRecord
  readonly epoch: number
  readonly hash: StoredHash
  nextOrdinal: number
}

export type SnapshotReceiverDependencies = {
  readonly store: StateStore
  readonly partitionOf: (key: ByteString) => number
  /** Throws if this node must not accept a state of that version. */
  readonly requireVersion: (machineVersion: number) => void
  readonly logger: Logger
  /** The replica's current term. */
  readonly term: () => Term
  /** Returns true if Raft accepts the snapshot, in which case a later Ready installs it. */
  readonly offer: (position: LogPosition, membership: Uint8Array, from: ReplicaId, term: Term) => boolean
}

export class RaftSnapshotReceiver {
  readonly #dependencies: SnapshotReceiverDependencies
  #receiving: Receiving | null = null
  #complete: ReceivedRaftSnapshot | null = null
  /**
   * The end of a promise chain that serializes the work, so that chunks are staged in arrival order regardless of the
   * engine's timing.
   */
  #tail: Promise<void> = Promise.resolve()
  #isStopped = false
  #chunksTaken = 0

  constructor(dependencies: SnapshotReceiverDependencies) {
    this.#dependencies = dependencies
  }

  /** Increases with every staged chunk. */
  get chunksTaken(): number {
    return this.#chunksTaken
  }

  begin(from: ReplicaId, body: ByteReader, respond: Respond): void {
    const begin = readBegin(body)
    this.#enqueue(respond, async () => {
      const current = this.#receiving
      if (begin.term < Math.max(current?.term ?? 0, this.#dependencies.term())) {
        respond(null)
        return
      }
      if (current === null || current.number !== begin.id.number || current.from !== from) {
        const sent = decodeApplied(begin.applied)
        this.#dependencies.requireVersion(sent.machineVersion)
        await this.#discard(current)
        const epoch = this.#dependencies.store.allocateEpoch()
        const applied = { ...sent, epochs: { data: epoch, meta: epoch } }
        this.#receiving = {
          number: begin.id.number,
          from,
          term: begin.term,
          applied,
          epoch,
          hash: new StoredHash(),
          nextOrdinal: 0,
        }
      }
      const { nextOrdinal } = this.#receiving as Receiving
      respond((writer) => writer.varint(nextOrdinal))
    })
  }

  chunk(from: ReplicaId, body: ByteReader, respond: Respond): void {
    this.#stage(from, readChunk(body), respond)
  }

  update(from: ReplicaId, body: ByteReader, respond: Respond): void {
    const update = readUpdate(body)
    const { store, partitionOf, requireVersion } = this.#dependencies
    this.#stage(from, update, respond, async (receiving) => {
      const sent = decodeApplied(update.applied)
      requireVersion(sent.machineVersion)
      receiving.applied = { ...sent, epochs: receiving.applied.epochs }
      for (const keys = update.records.map(({ key }) => key); keys.length > 0; ) {
        for (const value of await store.readStaged(receiving.epoch, keys)) {
          const key = keys.shift() as ByteString
          if (value !== null) receiving.hash.subtract(partitionOf(key), key, value)
        }
      }
    })
  }

  /** `prepare` runs before the records are written, unless the request is a duplicate. */
  #stage(
    from: ReplicaId,
    chunk: Omit<RaftSnapshotUpdate, 'applied'>,
    respond: Respond,
    prepare?: (receiving: Receiving) => Promise<void>,
  ): void {
    this.#enqueue(respond, async () => {
      const receiving = this.#receiving
      const isExpected = receiving !== null && receiving.from === from && receiving.number === chunk.id.number
      if (!isExpected || chunk.ordinal > receiving.nextOrdinal) {
        respond(null)
        return
      }
      if (chunk.ordinal === receiving.nextOrdinal) {
        if (prepare !== undefined) await prepare(receiving)
        await this.#dependencies.store.stage(receiving.epoch, chunk.records)
        for (const { key, value } of chunk.records) {
          if (value !== null) receiving.hash.add(this.#dependencies.partitionOf(key), key, value)
        }
        receiving.nextOrdinal += 1
        this.#chunksTaken += 1
      }
      respond(() => {})
    })
  }

  end(from: ReplicaId, body: ByteReader, respond: Respond): void {
    const end = readEnd(body)
    this.#enqueue(respond, async () => {
      const receiving = this.#receiving
      if (receiving === null || receiving.from !== from || receiving.number !== end.id.number) {
        respond(null)
        return
      }
      this.#receiving = null
      const isComplete = receiving.nextOrdinal === end.chunks && receiving.hash.digest() === end.digest
      if (!isComplete) {
        this.#dependencies.logger.error('discarded a snapshot that does not match its digest', {
          from,
          chunks: receiving.nextOrdinal,
          expectedChunks: end.chunks,
          error: storageError('checksumMismatch'),
        })
      }
      const isAccepted = isComplete && this.#offer(receiving)
      if (!isAccepted) await this.#discard(receiving)
      respond((writer) => writer.u8(isAccepted ? 1 : 0))
    })
  }

  /** Call when the replica's term changes. */
  termChanged(): void {
    if (this.#receiving === null) return
    this.#enqueue(ignore, async () => {
      const receiving = this.#receiving
      if (receiving !== null && receiving.term < this.#dependencies.term()) await this.#discard(receiving)
    })
  }

  /** Rejects further requests, and discards any snapshot that is partly received or not yet installed. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#tail
    await this.#discard(this.#receiving)
    const complete = this.#complete
    this.#complete = null
    if (complete !== null) await this.#dependencies.store.discardStaged(complete.applied.epochs.data)
  }

  /** Removes and returns the snapshot that Raft accepted at this position. */
  take(position: LogPosition): ReceivedRaftSnapshot {
    const complete = this.#complete
    this.#complete = null
    if (complete === null || complete.applied.position.index !== position.index) {
      throw new Error(`consensus accepted a snapshot at index ${position.index} that was not received`)
    }
    return complete
  }

  #offer(receiving: Receiving): boolean {
    const { applied, hash, from, term } = receiving
    // An earlier accepted snapshot may not have been taken yet.
    const before = this.#complete
    // Set this before the offer, because acceptance may call `take` synchronously.
    this.#complete = { applied, hash }
    const isAccepted = this.#dependencies.offer(applied.position, applied.membership, from, term)
    if (!isAccepted) this.#complete = before
    return isAccepted
  }

  async #discard(receiving: Receiving | null): Promise<void> {
    this.#receiving = null
    if (receiving !== null) await this.#dependencies.store.discardStaged(receiving.epoch)
  }

  #enqueue(respond: Respond, work: () => Promise<void>): void {
    if (this.#isStopped) {
      respond(null)
      return
    }
    this.#tail = this.#tail.then(work).catch((error: unknown) => {
      this.#receiving = null
      respond(null)
      this.#dependencies.logger.error('receiving a snapshot failed', { error })
    })
  }
}

function ignore(): void {}
