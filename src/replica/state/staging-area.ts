/**
 * The records of an incoming snapshot, stored in the group's engine under an epoch that nothing reads until the snapshot is
 * installed (docs/internals/formats/engine-records.md, "Epochs").
 *
 * A checkpoint keeps the epoch across a restart. The engine keeps a prefix of its writes, so a checkpoint that survives a crash
 * never describes records that were lost.
 */
import assert from 'node:assert/strict'
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { bufferToBytes, bytesToBuffer } from '../../base/bytes.ts'
import { FORMAT_VERSIONS } from '../../base/format-versions.ts'
import type { ReplicaId } from '../../base/ids.ts'
import { type LogIndex, makeLogIndex } from '../../base/log-entry.ts'
import type { Found } from '../../base/machine.ts'
import { type EngineOperation, type EngineReader, FlushDeferred } from '../../env/engine.ts'
import {
  dataEpochs,
  type Epochs,
  makeEngineKeys,
  metaEpochs,
  putOrDelete,
  STAGED_KEY,
} from './engine-records.ts'
import { engineRangesOf, type KeySpan, type PageLimits, type RecordPage, readPage } from './record-pages.ts'
import { StoredHash } from './stored-hash.ts'

/** The number of records per engine write. Staging needs no atomicity. */
const RECORDS_PER_BATCH = 1_024

/** The progress of an incoming snapshot. */
export type StagedSnapshot = {
  readonly epoch: number
  /** The sender, and its number for the transfer. */
  readonly from: ReplicaId
  readonly number: number
  /** The applied index of the snapshot. */
  readonly index: LogIndex
  /** The sender's estimate of the snapshot's size; 0 if it is unknown. */
  readonly totalBytes: number
  /** The chunks before this one are complete. `hash` and `doneBytes` cover exactly their records. */
  nextOrdinal: number
  doneBytes: number
  readonly hash: StoredHash
}

export type StagingHost = {
  readonly engine: EngineReader
  /** A rejection has already failed the store. */
  readonly write: (operations: readonly EngineOperation[]) => Promise<void>
  readonly persist: () => Promise<unknown>
  readonly liveEpochs: () => Epochs
}

export class StagingArea {
  /** The checkpoint that an earlier process left. */
  readonly recovered: StagedSnapshot | null
  readonly #host: StagingHost

  constructor(host: StagingHost, recovered: StagedSnapshot | null) {
    this.#host = host
    this.recovered = recovered
  }

  /** Writes received records. A null value deletes. */
  async put(epoch: number, records: readonly Found[]): Promise<void> {
    const keys = makeEngineKeys(epochsOf(epoch))
    for (let at = 0; at < records.length; at += RECORDS_PER_BATCH) {
      const batch = records.slice(at, at + RECORDS_PER_BATCH)
      await this.#host.write(batch.map(({ key, value }) => putOrDelete(keys.of(key), value)))
    }
  }

  deleteSpan(epoch: number, span: KeySpan): Promise<void> {
    const ranges = engineRangesOf(epochsOf(epoch), span)
    return this.#host.write(ranges.map((range) => ({ kind: 'deleteRange', ...range })))
  }

  page(epoch: number, span: KeySpan, limits: PageLimits): Promise<RecordPage> {
    return readPage(this.#host.engine, epochsOf(epoch), span, limits)
  }

  /** Call after the writes that the checkpoint describes. */
  checkpoint(staged: StagedSnapshot): Promise<void> {
    const { epoch, from, number, index, totalBytes, nextOrdinal, doneBytes } = staged
    const writer = new ByteWriter()
    writer.u8(FORMAT_VERSIONS.stagedSnapshot)
    for (const field of [epoch, from, number, index, totalBytes, nextOrdinal, doneBytes]) writer.varint(field)
    staged.hash.serialise(writer)
    return this.#host.write([{ kind: 'put', key: STAGED_KEY, value: bufferToBytes(writer.takeBytes()) }])
  }

  /** Makes the progress so far survive a power loss. If the engine defers the flush, a later call covers it. */
  async persist(): Promise<void> {
    await this.#host.persist().catch((error: unknown) => {
      if (!(error instanceof FlushDeferred)) throw error
    })
  }

  /** Deletes the checkpoint, and the records of an epoch that will never be installed. */
  async discard(epoch: number): Promise<void> {
    const live = this.#host.liveEpochs()
    assert(epoch !== live.data && epoch !== live.meta, 'the epoch belongs to the live state')
    await this.#host.write([
      { kind: 'delete', key: STAGED_KEY },
      { kind: 'deleteRange', ...dataEpochs(epoch, epoch + 1) },
      { kind: 'deleteRange', ...metaEpochs(epoch, epoch + 1) },
    ])
  }
}

/** Returns null if the engine has no checkpoint, or one of another format version. */
export async function readStagedSnapshot(engine: EngineReader): Promise<StagedSnapshot | null> {
  const [encoded] = await engine.getMany([STAGED_KEY])
  if (typeof encoded !== 'string') return null
  const reader = new ByteReader(bytesToBuffer(encoded))
  if (reader.u8() !== FORMAT_VERSIONS.stagedSnapshot) return null
  return {
    epoch: reader.varint(),
    from: reader.varint() as ReplicaId,
    number: reader.varint(),
    index: makeLogIndex(reader.varint()),
    totalBytes: reader.varint(),
    nextOrdinal: reader.varint(),
    doneBytes: reader.varint(),
    hash: StoredHash.parse(reader),
  }
}

export function epochsOf(epoch: number): Epochs {
  return { data: epoch, meta: epoch }
}
