/**
 * Streams one group's state to a replica that needs compacted log entries
 * (docs/internals/formats/snapshot-stream.md).
 *
 * The state comes from an engine snapshot, so the group keeps running. The transfer resumes after a broken
 * connection or a timeout. After `ATTEMPTS_MAX` consecutive attempts without progress it is abandoned, and
 * Raft requests another.
 */

import type { ByteReader } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import type { ByteString } from '../../base/bytes.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { LogIndex, Term } from '../../base/log-entry.ts'
import type { KeyValue } from '../../base/machine.ts'
import { type Clock, sleep } from '../../env/clock.ts'
import type { EngineSnapshot } from '../../env/engine.ts'
import { RequestKind } from '../request-kinds.ts'
import { bytesOf, isExhausted } from '../state/engine-fetch.ts'
import {
  APPLIED_KEY,
  dataEpochs,
  decodeApplied,
  type EngineKeyRange,
  type EngineKeys,
  makeEngineKeys,
  metaEpochs,
} from '../state/engine-records.ts'
import type { StateStore } from '../state/state-store.ts'
import { StoredHash } from '../state/stored-hash.ts'
import { timedRequest } from '../transport/timed-request.ts'
import type { Transport } from '../transport/transport.ts'
import { type RaftSnapshotId, writeBegin, writeChunk, writeEnd, writeUpdate } from './snapshot-codec.ts'
import { type LogTail, type SentState, SnapshotUpdates } from './snapshot-updates.ts'

/** A chunk ends at whichever limit it reaches first. */
const CHUNK_BYTES = 256 * 1024
const CHUNK_RECORDS = 1_024
const ATTEMPTS_MAX = 30
const ATTEMPT_PAUSE_MS = 200
const SEND_BUFFER_POLL_MS = 5
/**
 * The timeout for sending a message, writing it to the receiver's engine and receiving the reply. Retrying is harmless:
 * chunks that arrived meanwhile are not resent.
 */
const ANSWER_TIMEOUT_MS = 3_000
/**
 * The minimum assumed bandwidth. It extends the timeout, since a chunk may be one value of hundreds of
 * megabytes.
 */
const BYTES_PER_MS_MIN = 1_000

export type SnapshotSenderDependencies = {
  readonly store: StateStore
  readonly transport: Transport
  readonly clock: Clock
  /** Ends the transfer early, for example when leadership is lost or the node stops. */
  readonly isCancelled: () => boolean
  /** The receiver has reported that a snapshot does not fit on its disk. */
  readonly isReceiverFull?: () => boolean
  /** The receiver has acknowledged a chunk of this size. */
  readonly onChunkSent?: (bytes: number) => void
  /** Absent if the receiver may not support updates. */
  readonly log?: LogTail | undefined
}

type Cursor = { readonly range: number; readonly from: ByteString }
type Chunk = { readonly records: readonly KeyValue[]; readonly bytes: number; readonly next: Cursor }

/** Returns the index of the state that the receiver accepted, or null. */
export async function sendRaftSnapshot(
  dependencies: SnapshotSenderDependencies,
  target: { readonly to: ReplicaId; readonly group: GroupId; readonly number: number; readonly term: Term },
): Promise<LogIndex | null> {
  const { store, log } = dependencies
  const updates = log === undefined ? null : new SnapshotUpdates(store, log)
  let view: EngineSnapshot | undefined
  try {
    view = (await (updates ?? store).snapshot()).view
    return await new Transfer(dependencies, view, updates, target).run()
  } finally {
    updates?.stop()
    await view?.close()
  }
}

class Transfer {
  readonly #dependencies: SnapshotSenderDependencies
  readonly #view: EngineSnapshot
  readonly #updates: SnapshotUpdates | null
  readonly #to: ReplicaId
  readonly #term: Term
  readonly #id: RaftSnapshotId
  #keys: EngineKeys | null = null
  #ranges: readonly EngineKeyRange[] = []
  /** The start of each chunk, for resuming. */
  readonly #cursors: Cursor[] = []
  #answeredChunks = 0

  constructor(
    dependencies: SnapshotSenderDependencies,
    view: EngineSnapshot,
    updates: SnapshotUpdates | null,
    target: { readonly to: ReplicaId; readonly group: GroupId; readonly number: number; readonly term: Term },
  ) {
    this.#dependencies = dependencies
    this.#view = view
    this.#updates = updates
    this.#to = target.to
    this.#term = target.term
    this.#id = { group: target.group, number: target.number }
  }

  async run(): Promise<LogIndex | null> {
    const [encoded] = await this.#view.getMany([APPLIED_KEY])
    if (encoded === null || encoded === undefined) throw new Error('the engine has no applied record to send')
    const applied = decodeApplied(encoded)
    const { data, meta } = applied.epochs
    this.#keys = makeEngineKeys(applied.epochs)
    this.#ranges = [metaEpochs(meta, meta + 1), dataEpochs(data, data + 1)]
    this.#cursors.push({ range: 0, from: (this.#ranges[0] as EngineKeyRange).from })
    const digest = (await StoredHash.read(this.#view)).digest()
    let failures = 0
    while (failures < ATTEMPTS_MAX && !this.#dependencies.isCancelled()) {
      const answeredBefore = this.#answeredChunks
      const outcome = await this.#attempt(encoded, { index: applied.position.index, digest })
      if (outcome !== 'retry') return outcome
      // Progress resets the count, so that an intermittently failing connection does not end the transfer.
      failures = this.#answeredChunks > answeredBefore ? 0 : failures + 1
      // Abandon the transfer if the receiver is short of space. It estimates a snapshot's size from the leader's current data, so
      // after deletes it would accept this older, larger snapshot.
      if (failures > 0 && this.#dependencies.isReceiverFull?.() === true) break
      await sleep(this.#dependencies.clock, ATTEMPT_PAUSE_MS)
    }
    return null
  }

  /** Returns the index that the receiver accepted, null if the transfer has failed, or 'retry' if it can resume. */
  async #attempt(encoded: ByteString, first: SentState): Promise<LogIndex | null | 'retry'> {
    const begun = await this.#request(RequestKind.snapshotBegin, (writer) =>
      writeBegin(writer, { id: this.#id, term: this.#term, applied: encoded }),
    )
    if (begun === null) return 'retry'
    const next = begun.varint()
    // Count chunks that arrived although their replies timed out.
    this.#answeredChunks = Math.max(this.#answeredChunks, next)
    const chunks = await this.#sendFrom(next)
    if (chunks === null) return 'retry'
    let ordinal = chunks
    const sent =
      this.#updates === null
        ? first
        : await this.#updates.catchUp(first, (applied, records, bytes) => {
            const update = { id: this.#id, ordinal: ordinal++, applied, records }
            return this.#sendUpdate((writer) => writeUpdate(writer, update), bytes)
          })
    if (sent === null) return null
    const ended = await this.#request(RequestKind.snapshotEnd, (writer) =>
      writeEnd(writer, { id: this.#id, chunks: ordinal, digest: sent.digest }),
    )
    if (ended !== null) return ended.u8() === 1 ? sent.index : null
    return this.#updates?.hasAdvanced === true ? null : 'retry'
  }

  /** Retries only this request, because earlier updates cannot be read again. */
  async #sendUpdate(write: (writer: ByteWriter) => void, bytes: number): Promise<boolean> {
    const { clock, isCancelled, isReceiverFull, onChunkSent } = this.#dependencies
    for (let failures = 0; failures < ATTEMPTS_MAX && !isCancelled(); failures++) {
      await this.#waitForSendBuffer()
      if ((await this.#request(RequestKind.snapshotUpdate, write, bytes)) !== null) {
        onChunkSent?.(bytes)
        return true
      }
      if (isReceiverFull?.() === true) break
      await sleep(clock, ATTEMPT_PAUSE_MS)
    }
    return false
  }

  /** Returns the snapshot's total chunk count, or null if the attempt failed. */
  async #sendFrom(first: number): Promise<number | null> {
    for (let ordinal = first; ; ordinal++) {
      if (this.#dependencies.isCancelled()) return null
      const cursor = this.#cursors[ordinal]
      if (cursor === undefined)
        throw new Error(`the receiver asks for chunk ${ordinal} of ${this.#cursors.length}`)
      const { records, bytes, next } = await this.#readChunk(cursor)
      if (records.length === 0) return ordinal
      this.#cursors[ordinal + 1] = next
      await this.#waitForSendBuffer()
      const write = (writer: ByteWriter): void => writeChunk(writer, { id: this.#id, ordinal, records })
      const answer = await this.#request(RequestKind.snapshotChunk, write, bytes)
      if (answer === null) return null
      this.#dependencies.onChunkSent?.(bytes)
      this.#answeredChunks = Math.max(this.#answeredChunks, ordinal + 1)
    }
  }

  async #readChunk(start: Cursor): Promise<Chunk> {
    const keys = this.#keys as EngineKeys
    const records: KeyValue[] = []
    let cursor = start
    let bytes = 0
    while (bytes < CHUNK_BYTES && records.length < CHUNK_RECORDS) {
      const range = this.#ranges[cursor.range]
      if (range === undefined) break
      const asked = {
        from: cursor.from,
        to: range.to,
        limit: CHUNK_RECORDS - records.length,
        bytesMax: CHUNK_BYTES - bytes,
      }
      const page = await this.#view.range(asked)
      for (const { key, value } of page) records.push({ key: keys.machineKeyOf(key), value })
      bytes += bytesOf(page)
      cursor = isExhausted(asked, page)
        ? { range: cursor.range + 1, from: this.#ranges[cursor.range + 1]?.from ?? '' }
        : { range: cursor.range, from: `${(page.at(-1) as KeyValue).key}\x00` }
    }
    return { records, bytes, next: cursor }
  }

  async #waitForSendBuffer(): Promise<void> {
    const { transport, clock, isCancelled } = this.#dependencies
    while (transport.isConnected(this.#to) && !transport.hasCapacity(this.#to) && !isCancelled()) {
      await sleep(clock, SEND_BUFFER_POLL_MS)
    }
  }

  /** Resolves to null on a rejection, a broken connection or a timeout. */
  #request(kind: number, write: (writer: ByteWriter) => void, bytes = 0): Promise<ByteReader | null> {
    return timedRequest(this.#dependencies, this.#to, {
      kind,
      write,
      read: (body) => body,
      timeoutMs: ANSWER_TIMEOUT_MS + bytes / BYTES_PER_MS_MIN,
      timeoutResult: null,
    })
  }
}
