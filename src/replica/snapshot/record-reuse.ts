/**
 * Lets the receiver of a snapshot keep the records that it already has (docs/internals/formats/snapshot-stream.md, "Reuse").
 *
 * The sender describes a chunk by the fingerprints of its records. The receiver looks for them among the leftovers of an
 * interrupted transfer, and then in its old state. It trusts neither source: only a record with a matching fingerprint is
 * kept, so the old state may be stale, diverged or partly unreadable.
 */
import type { ByteString } from '../../base/bytes.ts'
import { sha256OfParts } from '../../base/checksum.ts'
import type { Found, KeyValue } from '../../base/machine.ts'
import { EngineFault } from '../../env/engine.ts'
import type { KeySpan, PageLimits, RecordPage } from '../state/record-pages.ts'
import type { StagingArea } from '../state/staging-area.ts'
import { FINGERPRINT_BYTES, type RaftSnapshotCompare } from './snapshot-codec.ts'

/** The receiver may have far more records in a chunk's span than the sender. It examines at most this multiple of the chunk. */
const EXAMINED_FACTOR = 4
const EXAMINED_MIN: PageLimits = { records: 256, bytes: 256 * 1024 }
const ONE_RECORD: PageLimits = { records: 1, bytes: 1 }

export type ReadPage = (span: KeySpan, limits: PageLimits) => Promise<RecordPage>

export type Reused = {
  /** The records of the chunk that the receiver has. */
  readonly kept: readonly KeyValue[]
  /** For each record of the chunk, whether the sender must send it. */
  readonly isMissing: readonly boolean[]
  /** The writes after which the span of the staging area holds only `kept`. */
  readonly changes: readonly Found[]
}

/**
 * The state hash would be cheaper, but it absorbs long values as CRC32s, and the final check of a snapshot uses it too. The
 * transfer's random number is a salt, so that no pair of records collides twice.
 */
export function fingerprintOf(salt: number, { key, value }: KeyValue): ByteString {
  return sha256OfParts(`${salt} ${key.length} ${key}`, value).slice(0, FINGERPRINT_BYTES)
}

/** The local records of one transfer. Call `reuse` for consecutive spans until `isExhausted`. */
export class RecordReuse {
  readonly #staging: StagingArea
  readonly #epoch: number
  /** The staging area may hold records that this transfer has not verified. */
  #hasLeftovers: boolean
  #oldState: ReadPage | null
  /** Whether the last span had records in each source. If so, the next one is assumed to have some too. */
  #found = { leftovers: false, oldState: false }

  constructor(staging: StagingArea, epoch: number, hasLeftovers: boolean, oldState: ReadPage | null) {
    this.#staging = staging
    this.#epoch = epoch
    this.#hasLeftovers = hasLeftovers
    this.#oldState = oldState
  }

  /** No local records remain, so the sender sends the remaining chunks whole. */
  get isExhausted(): boolean {
    return !this.#hasLeftovers && this.#oldState === null
  }

  /** May be repeated for the same span. */
  async reuse({ id, span, bytes, fingerprints }: RaftSnapshotCompare): Promise<Reused> {
    const limits = {
      records: Math.max(EXAMINED_MIN.records, EXAMINED_FACTOR * fingerprints.length),
      bytes: Math.max(EXAMINED_MIN.bytes, EXAMINED_FACTOR * bytes),
    }
    const missing = new Set(fingerprints)
    const kept: KeyValue[] = []
    const changes = new Map<ByteString, Found>()
    this.#found = { leftovers: false, oldState: false }
    if (this.#hasLeftovers) {
      const page = await this.#staging.page(this.#epoch, span, limits)
      this.#found.leftovers = page.records.length > 0
      for (const record of page.records) {
        if (missing.delete(fingerprintOf(id.number, record))) kept.push(record)
        else changes.set(record.key, { key: record.key, value: null })
      }
      if (page.next !== span.to) await this.#staging.deleteSpan(this.#epoch, { from: page.next, to: span.to })
    }
    const old = missing.size === 0 ? null : await this.#readOldState(span, limits)
    this.#found.oldState = old?.length !== 0
    for (const record of old ?? []) {
      if (!missing.delete(fingerprintOf(id.number, record))) continue
      kept.push(record)
      changes.set(record.key, record)
    }
    return { kept, isMissing: fingerprints.map((one) => missing.has(one)), changes: [...changes.values()] }
  }

  /** Checks whether any local records follow a span. Call it once the chunk of that span is complete. */
  async advancePast({ to }: KeySpan): Promise<void> {
    const rest = { from: to, to: null }
    if (to === null || !this.#found.leftovers)
      this.#hasLeftovers &&= (await this.#staging.page(this.#epoch, rest, ONE_RECORD)).records.length > 0
    if (to !== null && this.#found.oldState) return
    if ((await this.#readOldState(rest, ONE_RECORD))?.length === 0 || to === null) this.#oldState = null
  }

  /** Returns null if the span is unreadable, which is expected of an engine that is being repaired. The sender then sends it. */
  async #readOldState(span: KeySpan, limits: PageLimits): Promise<readonly KeyValue[] | null> {
    try {
      return (await this.#oldState?.(span, limits))?.records ?? []
    } catch (error) {
      if (error instanceof EngineFault) return null
      throw error
    }
  }
}
