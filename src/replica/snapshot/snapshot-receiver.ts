/**
 * Receives a snapshot chunk by chunk into the staging area, and offers it to Raft when it is complete
 * (docs/internals/formats/snapshot-stream.md). Each group receives one snapshot at a time: as records here, or as files
 * in the `FileReceiver` to which this class passes its group's events.
 *
 * A transfer survives a new term and a restart. Another sender may take over once it is idle, and inherits its
 * records.
 *
 * Failure model: after any error, the staged records are discarded and the sender starts again.
 */
import type { ByteReader } from '../../base/byte-reader.ts'
import type { ByteString } from '../../base/bytes.ts'
import { storageError } from '../../base/errors/errors.ts'
import type { ReplicaId } from '../../base/ids.ts'
import type { LogIndex, LogPosition, Term } from '../../base/log-entry.ts'
import type { Found, KeyValue } from '../../base/machine.ts'
import type { Clock } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import { Phase, type Transitions } from '../common/phase.ts'
import { type AppliedRecord, decodeApplied } from '../state/engine-records.ts'
import type { KeySpan } from '../state/record-pages.ts'
import { epochsOf, type StagedSnapshot } from '../state/staging-area.ts'
import type { StateStore } from '../state/state-store.ts'
import { StoredHash } from '../state/stored-hash.ts'
import type { Respond } from '../transport/transport.ts'
import type { FileReceiver } from './files/file-receiver.ts'
import {
  ABANDONED_MS,
  IDLE_MS,
  type IncomingSnapshot,
  type OfferSnapshot,
  RECONNECT_MS,
  type ReceivedRaftSnapshot,
} from './incoming-snapshot.ts'
import { type ReadPage, RecordReuse } from './record-reuse.ts'
import * as codec from './snapshot-codec.ts'

/** The longest that one chunk is assumed to travel. Later large messages from its sender are other traffic. */
const CHUNK_MS_MAX = 10 * 60_000

type Transfer = StagedSnapshot & {
  readonly reuse: RecordReuse
  /** The next chunk has been compared, and waits for the records that were missing. */
  compared: { readonly span: KeySpan; readonly kept: readonly KeyValue[] } | null
  /** `doneBytes` at the last checkpoint. */
  savedBytes: number
}

/** What the sender states when it opens a transfer. `term` is a term in which it led. */
type Header = { readonly term: Term; readonly applied: AppliedRecord }

type ReceiverPhase =
  /** No records are staged. */
  | { readonly name: 'empty' }
  /** A checkpoint from before a restart was found. The transfer cannot end until its sender repeats the header. */
  | { readonly name: 'recovered'; readonly transfer: Transfer }
  /** The first checkpoint of a transfer is being written. It inherits the records of the previous transfer. */
  | { readonly name: 'starting'; readonly transfer: Transfer }
  | { readonly name: 'receiving'; readonly transfer: Transfer; readonly header: Header }

/** A transfer that is accepted, discarded or has failed leads to `empty`. A sender repeats its header whenever it resumes. */
const TRANSITIONS: Transitions<ReceiverPhase> = {
  empty: ['recovered', 'starting'],
  recovered: ['receiving', 'starting', 'empty'],
  starting: ['receiving', 'empty'],
  receiving: ['receiving', 'starting', 'empty'],
}

export type SnapshotReceiverDependencies = {
  readonly store: StateStore
  readonly clock: Clock
  readonly partitionOf: (key: ByteString) => number
  /** Throws if this node must not accept a state of that version. */
  readonly requireVersion: (machineVersion: number) => void
  readonly logger: Logger
  /** The replica's current term. */
  readonly term: () => Term
  /** The interval between checkpoints, in bytes of the snapshot. */
  readonly checkpointBytes: number
  /** Reads the state that the snapshot will replace. Returns null if there is none. */
  readonly oldState: () => ReadPage | null
  /** Whether the replica has no use for a snapshot at this index. */
  readonly isObsolete: (index: LogIndex) => boolean
  readonly offer: OfferSnapshot
  /** Absent if the replica cannot receive files. */
  readonly files?: FileReceiver | undefined
}

export class RaftSnapshotReceiver {
  readonly #dependencies: SnapshotReceiverDependencies
  /** After the constructor, only queued work and `stop` change the phase. */
  readonly #phase = new Phase<ReceiverPhase>('a snapshot receiver', TRANSITIONS, { name: 'empty' })
  /** The snapshot that Raft has accepted and not yet taken. It is no phase, because the next transfer may start meanwhile. */
  #accepted: ReceivedRaftSnapshot | null = null
  /**
   * The end of a promise chain that serializes the work, so that chunks are staged in arrival order regardless of the
   * engine's timing.
   */
  #tail: Promise<void> = Promise.resolve()
  #queued = 0
  #idleFromMs = 0
  #isStopped = false
  #chunksTaken = 0
  #signsOfProgress = 0

  constructor(dependencies: SnapshotReceiverDependencies) {
    this.#dependencies = dependencies
    const { recovered } = dependencies.store.staging
    // The sender gets time to return, because only it can continue from the checkpoint.
    if (recovered === null) return
    const transfer = this.#makeTransfer(recovered, this.#reuseIn(recovered.epoch, true))
    this.#phase.enter({ name: 'recovered', transfer })
  }

  get #transfer(): Transfer | null {
    const { current } = this.#phase
    return current.name === 'empty' ? null : current.transfer
  }

  get #header(): Header | null {
    const { current } = this.#phase
    return current.name === 'receiving' ? current.header : null
  }

  /** Increases with every staged chunk. */
  get chunksTaken(): number {
    return this.#chunksTaken
  }

  /** Increases while the next chunk may be on its way: its sender is waiting for the copy rate, or a large message is arriving. */
  get signsOfProgress(): number {
    return this.#signsOfProgress
  }

  get files(): FileReceiver | undefined {
    return this.#dependencies.files
  }

  /** Whether records are staged, or a queued request may stage some. */
  get hasRecords(): boolean {
    return this.#transfer !== null || this.#queued > 0
  }

  get incoming(): IncomingSnapshot | null {
    if (this.#transfer === null) return this.files?.incoming ?? null
    const { from, index, doneBytes, totalBytes } = this.#transfer
    const isIdle = this.#idleMs >= 0 && this.#queued === 0
    return { from, index, doneBytes, totalBytes, isIdle, signsOfProgress: this.#signsOfProgress }
  }

  /** For how long the transfer has been idle; negative while it is not. */
  get #idleMs(): number {
    return this.#dependencies.clock.monotonicMs() - this.#idleFromMs
  }

  /** Starts or continues a transfer. */
  open(from: ReplicaId, body: ByteReader, respond: Respond): void {
    const open = codec.readOpen(body)
    this.#enqueue(respond, async () => {
      const applied = this.#appliedOf(open)
      const transfer = this.#transferOf(from, open.id) ?? (await this.#takeOver(from, open, applied))
      if (transfer === null) return respond((writer) => codec.writeOpenReply(writer, null))
      this.#phase.enter({ name: 'receiving', transfer, header: { term: open.term, applied } })
      transfer.compared = null
      const reply = { nextOrdinal: transfer.nextOrdinal, mustCompare: mustCompare(transfer) }
      respond((writer) => codec.writeOpenReply(writer, reply))
    })
  }

  /** Starts a new transfer in the epoch of the current one, if any. Returns null if the new one is declined. */
  async #takeOver(
    from: ReplicaId,
    open: codec.RaftSnapshotOpen,
    applied: AppliedRecord,
  ): Promise<Transfer | null> {
    const { store, term, isObsolete } = this.#dependencies
    const current = this.#transfer
    const isBusy = current !== null && current.from !== from && this.#idleMs < 0
    if (isBusy || open.term < term() || isObsolete(applied.position.index)) return null
    if (this.files?.yieldTo(from) === false) return null
    const epoch = current?.epoch ?? store.allocateEpoch()
    const staged = emptyStaged(epoch, from, open.id, applied, open.totalBytes)
    const transfer = this.#makeTransfer(staged, this.#reuseIn(epoch, current !== null))
    this.#phase.enter({ name: 'starting', transfer })
    // Replace the previous checkpoint before any of the records that it describes.
    await store.staging.checkpoint(transfer)
    return transfer
  }

  compare(from: ReplicaId, body: ByteReader, respond: Respond): void {
    const compare = codec.readCompare(body)
    this.#enqueue(respond, async () => {
      const transfer = this.#transferOf(from, compare.id)
      if (transfer?.nextOrdinal !== compare.ordinal || !mustCompare(transfer)) return respond(null)
      const { reuse } = transfer
      const { kept, isMissing, changes } = await reuse.reuse(compare)
      transfer.compared = { span: compare.span, kept }
      const isComplete = !isMissing.includes(true)
      if (isComplete) await reuse.advancePast(compare.span)
      // Respond first, so that the sender works while the engine writes.
      respond((writer) => {
        codec.writeMissing(writer, isMissing)
        codec.writeChunkReply(writer, { mustCompare: !reuse.isExhausted })
      })
      await (isComplete ? this.#finishChunk(transfer, changes, []) : this.#put(transfer, changes))
    })
  }

  /** Stages the next chunk, acknowledges a duplicate, and rejects any other. */
  chunk(from: ReplicaId, body: ByteReader, respond: Respond): void {
    const { id, ordinal, records } = codec.readChunk(body)
    if (ordinal === codec.KEEPALIVE_ORDINAL) {
      if (this.#transferOf(from, id) !== null) this.#signsOfProgress += 1
      return respond(null)
    }
    this.#enqueue(respond, async () => {
      const transfer = this.#transferOf(from, id)
      if (transfer === null || ordinal > transfer.nextOrdinal) return respond(null)
      if (ordinal === transfer.nextOrdinal) {
        // Only a comparison removes the leftovers in the chunk's span.
        if (mustCompare(transfer) && transfer.compared === null) return respond(null)
        if (transfer.compared !== null) await transfer.reuse.advancePast(transfer.compared.span)
        await this.#finishChunk(transfer, records, records)
      }
      respond((writer) => codec.writeChunkReply(writer, { mustCompare: mustCompare(transfer) }))
    })
  }

  /** Completes the next chunk, which consists of `received` and the records that its comparison kept. */
  async #finishChunk(
    transfer: Transfer,
    writes: readonly Found[],
    received: readonly KeyValue[],
  ): Promise<void> {
    const { store, partitionOf, checkpointBytes } = this.#dependencies
    await this.#put(transfer, writes)
    for (const records of [transfer.compared?.kept ?? [], received]) {
      for (const { key, value } of records) {
        transfer.hash.add(partitionOf(key), key, value)
        transfer.doneBytes += key.length + value.length
      }
    }
    transfer.compared = null
    transfer.nextOrdinal += 1
    this.#chunksTaken += 1
    if (transfer.doneBytes - transfer.savedBytes < checkpointBytes) return
    transfer.savedBytes = transfer.doneBytes
    await store.staging.checkpoint(transfer)
    await store.staging.persist()
  }

  #put({ epoch }: Transfer, records: readonly Found[]): Promise<void> {
    return this.#dependencies.store.staging.put(epoch, records)
  }

  end(from: ReplicaId, body: ByteReader, respond: Respond): void {
    const end = codec.readEnd(body)
    this.#enqueue(respond, async () => {
      const transfer = this.#transferOf(from, end.id)
      const header = this.#header
      if (transfer === null || header === null || mustCompare(transfer)) return respond(null)
      const isComplete = transfer.nextOrdinal === end.chunks && transfer.hash.digest() === end.digest
      if (!isComplete) {
        this.#dependencies.logger.error('discarded a snapshot that does not match its digest', {
          from,
          chunks: transfer.nextOrdinal,
          expectedChunks: end.chunks,
          error: storageError('checksumMismatch'),
        })
      }
      const isAccepted = isComplete && this.#offer(transfer, header)
      if (isAccepted === null) return respond(null)
      if (isAccepted) this.#phase.enter({ name: 'empty' })
      // The records of a snapshot that came too late are kept for the next one.
      else if (!isComplete) await this.#discard()
      respond((writer) => writer.u8(isAccepted ? 1 : 0))
    })
  }

  /** Call while a large message from the peer is arriving. It may be a chunk, or delay one on the same connection. */
  peerSending(peer: ReplicaId): void {
    if (this.#transfer?.from === peer && this.#idleMs < CHUNK_MS_MAX) this.#signsOfProgress += 1
  }

  /** Call when a connection to the peer has closed. */
  peerClosed(peer: ReplicaId): void {
    this.files?.peerClosed(peer)
    if (this.#transfer?.from !== peer) return
    this.#idleFromMs = Math.min(this.#idleFromMs, this.#dependencies.clock.monotonicMs() + RECONNECT_MS)
  }

  /** Call periodically. Discards staged records that will not be used, or that are idle while `needsSpace` returns true. */
  tick(needsSpace: () => boolean): void {
    this.files?.tick()
    if (this.#transfer === null || this.#queued > 0) return
    this.#discardIf(({ index }) => {
      if (this.#dependencies.isObsolete(index)) return true
      return this.#idleMs >= ABANDONED_MS || (this.#idleMs >= 0 && needsSpace())
    })
  }

  /** Rejects further requests. Saves the progress of a transfer, and discards an accepted snapshot that is not installed. */
  async stop(): Promise<void> {
    const { staging } = this.#dependencies.store
    this.#isStopped = true
    await this.#tail
    const accepted = this.#accepted
    this.#accepted = null
    if (accepted !== null) await staging.discard(accepted.applied.epochs.data)
    if (this.#transfer !== null) await staging.checkpoint(this.#transfer)
  }

  /** Removes and returns the snapshot that Raft accepted at this position. */
  take(position: LogPosition): ReceivedRaftSnapshot {
    const copied = this.files?.take(position) ?? null
    if (copied !== null) return copied
    const accepted = this.#accepted
    this.#accepted = null
    if (accepted === null || accepted.applied.position.index !== position.index) {
      throw new Error(`consensus accepted a snapshot at index ${position.index} that was not received`)
    }
    return accepted
  }

  #appliedOf({ applied }: { readonly applied: ByteString }): AppliedRecord {
    const sent = decodeApplied(applied)
    this.#dependencies.requireVersion(sent.machineVersion)
    return sent
  }

  #reuseIn(epoch: number, hasLeftovers: boolean): RecordReuse {
    const { store, oldState } = this.#dependencies
    return new RecordReuse(store.staging, epoch, hasLeftovers, oldState() ?? this.files?.base ?? null)
  }

  /** Also counts the transfer's sender as active. */
  #makeTransfer(staged: StagedSnapshot, reuse: RecordReuse): Transfer {
    this.#idleFromMs = this.#dependencies.clock.monotonicMs() + IDLE_MS
    return { ...staged, reuse, compared: null, savedBytes: staged.doneBytes }
  }

  /** Returns the current transfer if the request belongs to it, and then counts its sender as active. */
  #transferOf(from: ReplicaId, { number }: codec.RaftSnapshotId): Transfer | null {
    if (this.#transfer?.from !== from || this.#transfer.number !== number) return null
    this.#idleFromMs = this.#dependencies.clock.monotonicMs() + IDLE_MS
    return this.#transfer
  }

  #offer({ epoch, hash, from }: Transfer, { term, applied }: Header): boolean | null {
    // An earlier accepted snapshot may not have been taken yet.
    const before = this.#accepted
    // Set this before the offer, because acceptance may call `take` synchronously.
    this.#accepted = { applied: { ...applied, epochs: epochsOf(epoch) }, hash }
    const isAccepted = this.#dependencies.offer(applied.position, applied.membership, from, term)
    if (isAccepted !== true) this.#accepted = before
    return isAccepted
  }

  /** Checks again in the queue, because the requests before it may change the transfer. */
  #discardIf(isUnwanted: (transfer: Transfer) => boolean): void {
    const isDue = (): boolean => this.#transfer !== null && isUnwanted(this.#transfer)
    if (isDue()) this.#enqueue(ignore, async () => (isDue() ? this.#discard() : undefined))
  }

  async #discard(): Promise<void> {
    const transfer = this.#transfer
    if (transfer === null) return
    this.#phase.enter({ name: 'empty' })
    await this.#dependencies.store.staging.discard(transfer.epoch)
  }

  #enqueue(respond: Respond, work: () => Promise<void>): void {
    if (this.#isStopped) {
      respond(null)
      return
    }
    const { store, logger } = this.#dependencies
    this.#queued += 1
    this.#tail = this.#tail
      .then(work)
      .catch(async (error: unknown) => {
        respond(null)
        logger.error('receiving a snapshot failed', { error })
        // A failed store accepts no writes. Reopening its engine deletes the records.
        if (store.failure === null) await this.#discard()
        else if (!this.#phase.is('empty')) this.#phase.enter({ name: 'empty' })
      })
      .catch((error: unknown) => logger.error('discarding a snapshot failed', { error }))
      .finally(() => {
        this.#queued -= 1
      })
  }
}

function emptyStaged(
  epoch: number,
  from: ReplicaId,
  { number }: codec.RaftSnapshotId,
  { position: { index } }: AppliedRecord,
  totalBytes: number,
): StagedSnapshot {
  return { epoch, from, number, index, totalBytes, nextOrdinal: 0, doneBytes: 0, hash: new StoredHash() }
}

function mustCompare({ reuse }: Transfer): boolean {
  return !reuse.isExhausted
}

function ignore(): void {}
