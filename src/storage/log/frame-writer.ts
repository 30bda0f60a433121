/**
 * Encodes one frame, the records of one group commit batch, into a growing buffer.
 *
 * This is a hot path: no allocation per record or entry, one copy of each payload, one CRC pass. The buffer
 * that `finish` returns belongs to the writer and is valid until `reset`.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { crc32OfRange } from '../../base/checksum.ts'
import type { GroupId } from '../../base/ids.ts'
import type { Entry, HardState, LogPosition } from '../../base/log-entry.ts'
import type { SegmentIdentity } from './log-format.ts'
import {
  displacedStart,
  encodeFrameHeader,
  FRAME_BYTES_MAX,
  FRAME_HEADER_BYTES,
  frameEnd,
  GROUPS_UNLISTED,
  LISTED_GROUPS_MAX,
  listedGroups,
  putTags,
  RecordTag,
  SECTOR_BYTES,
  sectorsFor,
} from './log-format.ts'
import type { Cause, LogCorruption } from './shared-log.ts'

const INITIAL_BYTES = 16 * 1024
/** A buffer that grew beyond this size for one large batch is released. */
const KEPT_BYTES_MAX = 4 * 1024 * 1024
const VARINT_BYTES_MAX = 8
/** Upper bound on the size of a record's numeric fields, excluding its byte strings. */
const RECORD_NUMBERS_BYTES_MAX = 1 + 6 * VARINT_BYTES_MAX
/** The maximum length of a `loss` record's detail, so that the record fits in the same sector as its `start` record. */
const LOSS_DETAIL_LENGTH_MAX = 100

export type SegmentStart = {
  readonly predecessor: number
  readonly low: number
  readonly high: number
  readonly end: number
  readonly crc: number
  readonly floor: number
}

export class FrameWriter {
  #buffer = Buffer.allocUnsafeSlow(INITIAL_BYTES)
  #at = FRAME_HEADER_BYTES
  readonly #groups = new Set<number>()
  #lastGroup = -1
  #frameCrc = 0

  get recordBytes(): number {
    return this.#at - FRAME_HEADER_BYTES
  }

  /** Size on disk, padding included. */
  get paddedBytes(): number {
    return sectorsFor(frameEnd(this.recordBytes, listedGroups(this.#groupCount()))) * SECTOR_BYTES
  }

  /** The CRC of the finished frame, which seeds the next frame's CRC. */
  get frameCrc(): number {
    return this.#frameCrc
  }

  reset(): void {
    this.#at = FRAME_HEADER_BYTES
    this.#groups.clear()
    this.#lastGroup = -1
    if (this.#buffer.length > KEPT_BYTES_MAX) this.#buffer = Buffer.allocUnsafeSlow(INITIAL_BYTES)
  }

  start(start: SegmentStart): void {
    this.#begin(RecordTag.start)
    this.#varint(start.predecessor)
    this.#u32(start.low)
    this.#u32(start.high)
    this.#varint(start.end)
    this.#u32(start.crc)
    this.#varint(start.floor)
  }

  seal(next: number): void {
    this.#begin(RecordTag.seal)
    this.#varint(next)
  }

  floor(floor: number): void {
    this.#begin(RecordTag.floor)
    this.#varint(floor)
  }

  loss(cause: Cause): void {
    this.#begin(RecordTag.loss)
    this.#cause({ ...cause, detail: cause.detail.slice(0, LOSS_DETAIL_LENGTH_MAX) })
  }

  /** `previousTerm` is the term of the entry before `entries[0]`; terms never decrease. */
  entries(group: GroupId, previousTerm: number, entries: readonly Entry[]): void {
    const first = entries[0]
    assert(first !== undefined, 'an entries record must not be empty')
    this.#beginOf(RecordTag.entries, group)
    this.#varint(first.index)
    this.#varint(previousTerm)
    this.#varint(entries.length)
    let term = previousTerm
    for (let at = 0; at < entries.length; at++) {
      const entry = entries[at] as Entry
      const payload = entry.payload
      this.#reserve(payload.length + 2 * VARINT_BYTES_MAX)
      this.#varint((entry.term - term) * 4 + entry.kind)
      this.#varint(payload.length)
      this.#buffer.set(payload, this.#at)
      this.#at += payload.length
      term = entry.term
    }
  }

  hardState(group: GroupId, hardState: HardState): void {
    this.#beginOf(RecordTag.hardState, group)
    this.#varint(hardState.term)
    this.#varint(hardState.vote === null ? 0 : hardState.vote + 1)
    this.#varint(hardState.commit)
  }

  base(group: GroupId, position: LogPosition, membership: Uint8Array, discardsTail: boolean): void {
    this.#beginOf(RecordTag.base, group)
    this.#varint(position.index)
    this.#varint(position.term)
    this.#buffer[this.#at++] = discardsTail ? 1 : 0
    this.#bytes(membership)
  }

  dropGroup(group: GroupId): void {
    this.#beginOf(RecordTag.dropGroup, group)
  }

  corruption(group: GroupId, lastKept: number, corruption: LogCorruption): void {
    this.#beginOf(RecordTag.corruption, group)
    this.#varint(lastKept)
    this.#varint(corruption.lastSyncedIndex === null ? 0 : corruption.lastSyncedIndex + 1)
    this.#varint(corruption.isVoteLost ? 1 : 0)
    this.#cause(corruption)
  }

  repaired(group: GroupId, index: number, term: number): void {
    this.#beginOf(RecordTag.repaired, group)
    this.#varint(index)
    this.#varint(term)
  }

  /** Appends an already encoded record of `group`, read from another frame. */
  copy(group: number, record: Uint8Array): void {
    this.#list(group)
    this.#reserve(record.length)
    this.#buffer.set(record, this.#at)
    this.#at += record.length
  }

  /** Returns the complete frame, tagged, checksummed and padded. No records may be added afterwards. */
  finish(segment: SegmentIdentity, frameNumber: number, previousCrc: number): Buffer {
    assert(frameNumber >= 1 && frameNumber <= 0xffff_ffff)
    const recordBytes = this.recordBytes
    const groupCount = this.#groupCount()
    const padded = this.paddedBytes
    assert(padded <= FRAME_BYTES_MAX, 'a frame is too large')
    this.#reserve(padded - this.#at)
    const groupsCrc = this.#putGroups(groupCount)
    const start = displacedStart(recordBytes, listedGroups(groupCount))
    assert(this.#at === start)
    const end = putTags(this.#buffer, start, frameNumber)
    const frame = this.#buffer.subarray(0, padded)
    frame.fill(0, end)
    const frameCrc = crc32OfRange(frame, FRAME_HEADER_BYTES, end, previousCrc)
    const header = { groupCount, number: frameNumber, previousCrc, frameCrc, groupsCrc, recordBytes }
    encodeFrameHeader(frame, segment, header)
    this.#frameCrc = frameCrc
    // Rewind past the group list, which is not a record, so that the size getters are unaffected.
    this.#at = FRAME_HEADER_BYTES + recordBytes
    return frame
  }

  #groupCount(): number {
    return this.#groups.size > LISTED_GROUPS_MAX ? GROUPS_UNLISTED : this.#groups.size
  }

  #putGroups(groupCount: number): number {
    if (groupCount === GROUPS_UNLISTED || groupCount === 0) return 0
    const from = this.#at
    for (const group of this.#groups) this.#u32(group)
    return crc32OfRange(this.#buffer, from, this.#at)
  }

  #beginOf(tag: number, group: number): void {
    this.#begin(tag)
    this.#list(group)
    this.#varint(group)
  }

  #begin(tag: number): void {
    this.#reserve(RECORD_NUMBERS_BYTES_MAX)
    this.#buffer[this.#at++] = tag
  }

  #list(group: number): void {
    if (group === this.#lastGroup) return
    this.#groups.add(group)
    this.#lastGroup = group
  }

  #cause({ offset, path, detail }: Cause): void {
    this.#varint(offset)
    this.#bytes(Buffer.from(path))
    this.#bytes(Buffer.from(detail))
  }

  #bytes(bytes: Uint8Array): void {
    this.#reserve(bytes.length + 2 * VARINT_BYTES_MAX)
    this.#varint(bytes.length)
    this.#buffer.set(bytes, this.#at)
    this.#at += bytes.length
  }

  #u32(value: number): void {
    this.#buffer.writeUInt32LE(value, this.#at)
    this.#at += 4
  }

  #varint(value: number): void {
    if (value < 0 || !Number.isSafeInteger(value)) assert.fail('not an unsigned safe integer')
    let rest = value
    while (rest > 0x7fff_ffff) {
      this.#buffer[this.#at++] = (rest & 0x7f) | 0x80
      rest = Math.floor(rest / 0x80)
    }
    while (rest > 0x7f) {
      this.#buffer[this.#at++] = (rest & 0x7f) | 0x80
      rest >>>= 7
    }
    this.#buffer[this.#at++] = rest
  }

  #reserve(bytes: number): void {
    const needed = this.#at + bytes
    if (needed <= this.#buffer.length) return
    // Also reserve space for what `finish` adds, or it would copy a large batch again.
    const framed = sectorsFor(frameEnd(needed - FRAME_HEADER_BYTES, LISTED_GROUPS_MAX)) * SECTOR_BYTES
    const grown = Buffer.allocUnsafeSlow(Math.max(framed, this.#buffer.length * 2))
    this.#buffer.copy(grown, 0, 0, this.#at)
    this.#buffer = grown
  }
}
