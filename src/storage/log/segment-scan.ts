/**
 * Scans a segment from start to end and classifies each region as a valid frame, a corrupt frame, or the end,
 * which a torn frame may follow (docs/internals/formats/log.md, "Torn writes and corruption").
 *
 * Unreadable sectors (EIO) count as corrupt bytes. Any other read error says nothing about the data and is
 * thrown.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { crc32OfRange } from '../../base/checksum.ts'
import { storageError } from '../../base/errors/errors.ts'
import type { DiskFile } from '../../env/disk.ts'
import { DiskFault } from '../../env/disk.ts'
import type { FrameHeader, SegmentIdentity } from './log-format.ts'
import {
  decodeFrameHeader,
  decodeSegmentHeader,
  displacedStart,
  FRAME_HEADER_BYTES,
  frameEnd,
  GROUPS_UNLISTED,
  listedGroups,
  looksLikeHeader,
  otherTag,
  READS_MAX,
  SECTOR_BYTES,
  sectorsFor,
  takeTags,
} from './log-format.ts'

const WINDOW_BYTES = 1024 * 1024
const ZERO_WINDOW = Buffer.alloc(WINDOW_BYTES)
/** Fills unreadable sectors. It is neither zero nor a valid tag for a frame's later sectors. */
const UNREADABLE = 0xff

export type ScannedRegion =
  | {
      readonly kind: 'frame'
      readonly offset: number
      readonly endOffset: number
      readonly number: number
      readonly previousCrc: number
      readonly frameCrc: number
      /** Null if the frame has too many groups to list. */
      readonly groups: readonly number[] | null
      /** A copy, without tags. */
      readonly records: Buffer
    }
  /** `groups` lists the affected groups, or is null if they are unknown. */
  | {
      readonly kind: 'corrupt'
      readonly offset: number
      readonly groups: readonly number[] | null
      readonly detail: string
    }
  | { readonly kind: 'end'; readonly offset: number; readonly crc: number; readonly isTorn: boolean }

export type FrameRegion = Extract<ScannedRegion, { kind: 'frame' }>
export type CorruptRegion = Extract<ScannedRegion, { kind: 'corrupt' }>

/** Whether an unreadable sector counts as corruption or fails the whole read. */
export type ReadErrors = 'corrupt' | 'throw'

/**
 * Reads a segment's sectors in windows. Bytes past the end of the file read as zeros.
 *
 * To detect misdirected reads, each window begins with a known sector: the segment header for the first
 * window, and the last sector of the previous window for the others. Otherwise zeros from another offset
 * could be mistaken for the end of the WAL.
 */
export class SegmentBytes {
  readonly #file: DiskFile
  readonly #readErrors: ReadErrors
  readonly size: number
  /** The header sector that windows are checked against, or null before it is read. */
  #header: Buffer | null
  #window: Buffer = Buffer.alloc(0)
  #windowAt = 0

  constructor(file: DiskFile, sizeBytes: number, readErrors: ReadErrors, header: Buffer | null = null) {
    this.#file = file
    this.#readErrors = readErrors
    this.#header = header
    // A crash can leave a partial last sector. Its missing bytes read as zeros.
    this.size = sectorsFor(sizeBytes) * SECTOR_BYTES
  }

  /** The most recently read header sector. */
  get header(): Buffer | null {
    return this.#header
  }

  /** Valid until the next read. */
  async read(offset: number, length: number): Promise<Buffer> {
    assert(offset % SECTOR_BYTES === 0 && length % SECTOR_BYTES === 0)
    assert(offset + length <= this.size)
    if (this.#window.length === 0 && offset > 0) await this.#loadFirst()
    const from = offset - this.#windowAt
    if (from < 0 || from + length > this.#window.length) {
      const bytes = Math.min(Math.max(length, WINDOW_BYTES), this.size - offset)
      if (offset === 0) {
        this.#window = await this.#loadKnown(0, bytes, this.#header)
        this.#windowAt = 0
      } else await this.#loadOverlapping(offset, bytes)
      return this.read(offset, length)
    }
    return this.#window.subarray(from, from + length)
  }

  /** Rereads the first window from disk and returns the header sector, or null if the file is empty. */
  async readHeader(): Promise<Buffer | null> {
    if (this.size < SECTOR_BYTES) return null
    this.#header = null
    await this.#loadFirst()
    this.#header = Buffer.from(this.#window.subarray(0, SECTOR_BYTES))
    return this.#header
  }

  async #loadFirst(): Promise<void> {
    this.#window = await this.#loadKnown(0, Math.min(WINDOW_BYTES, this.size), this.#header)
    this.#windowAt = 0
  }

  /** Loads a window that begins one sector before `offset`, if that sector is in the current window. */
  async #loadOverlapping(offset: number, length: number): Promise<void> {
    const before = offset - SECTOR_BYTES - this.#windowAt
    const isKnown = before >= 0 && before + SECTOR_BYTES <= this.#window.length
    const known = isKnown ? Buffer.from(this.#window.subarray(before, before + SECTOR_BYTES)) : null
    const start = isKnown ? offset - SECTOR_BYTES : offset
    this.#window = await this.#loadKnown(start, length + offset - start, known)
    this.#windowAt = start
  }

  /** Retries until the data begins with `known`. If it never does, the whole range counts as unreadable. */
  async #loadKnown(offset: number, length: number, known: Buffer | null): Promise<Buffer> {
    for (let attempt = 0; attempt < READS_MAX; attempt++) {
      const bytes = await this.#load(offset, length)
      if (known === null || bytes.subarray(0, SECTOR_BYTES).equals(known)) return bytes
    }
    if (this.#readErrors === 'throw') {
      const { path } = this.#file
      throw storageError('checksumMismatch', {
        message: `the disk reads ${path} at ${offset} otherwise than before`,
        context: { path, offset },
      })
    }
    return Buffer.alloc(length, UNREADABLE)
  }

  async #load(offset: number, length: number): Promise<Buffer> {
    try {
      return padded(await this.#file.read(offset, length), length)
    } catch (error) {
      if (!this.#isUnreadableSector(error)) throw error
    }
    const bytes = Buffer.alloc(length, UNREADABLE)
    for (let at = 0; at < length; at += SECTOR_BYTES) {
      try {
        padded(await this.#file.read(offset + at, SECTOR_BYTES), SECTOR_BYTES).copy(bytes, at)
      } catch (error) {
        if (!this.#isUnreadableSector(error)) throw error
      }
    }
    return bytes
  }

  #isUnreadableSector(error: unknown): boolean {
    return this.#readErrors === 'corrupt' && error instanceof DiskFault && error.errno === 'EIO'
  }
}

function padded(bytes: Buffer, length: number): Buffer {
  return bytes.length === length ? bytes : Buffer.concat([bytes, Buffer.alloc(length - bytes.length)])
}

export type SegmentOpening = {
  readonly identity: SegmentIdentity
  /** Seeds the first frame's CRC. */
  readonly crc: number
  /** The segment header is unreadable, and its fields were recovered from the first frame. */
  readonly isHeaderCorrupt: boolean
}

/** Null when neither the header nor the first frame can be read. */
export async function readOpening(bytes: SegmentBytes, number: number): Promise<SegmentOpening | null> {
  if (bytes.size < SECTOR_BYTES) return null
  // An invalid header may be a misdirected read, so retry.
  for (let attempt = 0; attempt < READS_MAX; attempt++) {
    const header = decodeSegmentHeader((await bytes.readHeader()) as Buffer)
    if (header !== null && header.identity.number === number) return { ...header, isHeaderCorrupt: false }
  }
  if (bytes.size < 2 * SECTOR_BYTES) return null
  const sector = await bytes.read(SECTOR_BYTES, SECTOR_BYTES)
  const identity = { number, low: sector.readUInt32LE(12), high: sector.readUInt32LE(16) }
  const first = decodeFrameHeader(sector, identity)
  if (first === null || first.number !== 1) return null
  return { identity, crc: first.previousCrc, isHeaderCorrupt: true }
}

/**
 * A corrupt header followed only by zeros means that the segment was never used. A frame's sector in place of
 * the header indicates a misdirected read instead.
 */
export async function isCertainlyUnused(bytes: SegmentBytes, number: number): Promise<boolean> {
  if (bytes.size <= SECTOR_BYTES || !(await isZero(bytes, SECTOR_BYTES))) return false
  const sector = await bytes.read(0, SECTOR_BYTES)
  return looksLikeHeader(sector, number) || sector.every((byte) => byte === UNREADABLE)
}

async function isZero(bytes: SegmentBytes, from: number): Promise<boolean> {
  for (let at = from; at < bytes.size; at += WINDOW_BYTES) {
    const window = await bytes.read(at, Math.min(WINDOW_BYTES, bytes.size - at))
    if (!window.equals(ZERO_WINDOW.subarray(0, window.length))) return false
  }
  return true
}

/**
 * Yields all regions in order; the last is `end`. `limit` is the end offset recorded by the successor
 * segment, before which everything was synced. If it is null there is no successor, and the last frame may be
 * torn.
 */
export async function* scanSegment(
  bytes: SegmentBytes,
  opening: SegmentOpening,
  limit: number | null,
): AsyncGenerator<ScannedRegion, void, undefined> {
  const bound = Math.min(limit ?? bytes.size, bytes.size)
  let at = SECTOR_BYTES
  let number = 1
  let crc = opening.crc
  while (at < bound) {
    const attempt = await readFrame(bytes, opening.identity, at, bound, number, crc)
    if (attempt.region !== null) {
      yield attempt.region
      crc = attempt.region.frameCrc
      at = attempt.region.endOffset
      number++
      continue
    }
    if (limit === null) {
      const tail = await classifyTail(bytes, at, number, attempt.header)
      if (tail.kind !== 'corrupt') {
        yield { kind: 'end', offset: at, crc, isTorn: tail.kind === 'torn' }
        return
      }
      yield { kind: 'corrupt', offset: at, groups: attempt.groups, detail: tail.detail }
    } else {
      yield { kind: 'corrupt', offset: at, groups: attempt.groups, detail: attempt.detail }
    }
    const next = await findNext(bytes, opening.identity, at, bound, number, attempt.header)
    if (next === null) break
    at = next.offset
    number = next.number
    crc = next.crc
  }
  if (limit !== null && limit > bytes.size) {
    yield { kind: 'corrupt', offset: bytes.size, groups: null, detail: 'the file is shorter than it was' }
  }
  yield { kind: 'end', offset: limit ?? at, crc, isTorn: false }
}

type Attempt = {
  readonly region: FrameRegion | null
  /** Set for an invalid frame too, if its header is the expected one. */
  readonly header: FrameHeader | null
  readonly groups: readonly number[] | null
  readonly detail: string
}

async function readFrame(
  bytes: SegmentBytes,
  identity: SegmentIdentity,
  at: number,
  bound: number,
  number: number,
  crc: number,
): Promise<Attempt> {
  const bad = { region: null, header: null, groups: null }
  const header = decodeFrameHeader(await bytes.read(at, SECTOR_BYTES), identity)
  if (header === null) return { ...bad, detail: 'no frame header where one was written' }
  if (header.number !== number || header.previousCrc !== crc) {
    return { ...bad, detail: `frame ${header.number} where frame ${number} of the chain should be` }
  }
  const listed = listedGroups(header.groupCount)
  const end = frameEnd(header.recordBytes, listed)
  const endOffset = at + sectorsFor(end) * SECTOR_BYTES
  if (endOffset > bound) return { ...bad, detail: 'a frame reaches beyond the end of the segment' }
  const frame = Buffer.from(await bytes.read(at, endOffset - at))
  const isRight = crc32OfRange(frame, FRAME_HEADER_BYTES, end, crc) === header.frameCrc
  const start = displacedStart(header.recordBytes, listed)
  takeTags(frame, start)
  const groups = readGroups(frame, header, start)
  if (!isRight) return { region: null, header, groups, detail: `wrong checksum of frame ${number}` }
  const records = frame.subarray(FRAME_HEADER_BYTES, FRAME_HEADER_BYTES + header.recordBytes)
  const region = {
    kind: 'frame' as const,
    offset: at,
    endOffset,
    number,
    previousCrc: crc,
    frameCrc: header.frameCrc,
    groups,
    records,
  }
  return { region, header, groups, detail: '' }
}

/** Reads the group list that ends at `end`. Returns null if it is omitted or corrupt. */
function readGroups(
  frame: Buffer,
  { groupCount, groupsCrc }: FrameHeader,
  end: number,
): readonly number[] | null {
  if (groupCount === GROUPS_UNLISTED) return null
  const from = end - 4 * groupCount
  if (groupCount > 0 && crc32OfRange(frame, from, end) !== groupsCrc) return null
  const groups: number[] = []
  for (let at = from; at < end; at += 4) groups.push(frame.readUInt32LE(at))
  return groups
}

type Tail =
  | { readonly kind: 'clean' }
  | { readonly kind: 'torn' }
  | { readonly kind: 'corrupt'; readonly detail: string }

/**
 * Classifies an invalid frame at `at` with no known successor. It counts as torn only if every sector is consistent with a
 * torn write.
 */
async function classifyTail(
  bytes: SegmentBytes,
  at: number,
  number: number,
  header: FrameHeader | null,
): Promise<Tail> {
  const extent = header === null ? null : frameEnd(header.recordBytes, listedGroups(header.groupCount))
  const endOffset = extent === null ? bytes.size : at + sectorsFor(extent) * SECTOR_BYTES
  let written = 0
  let missing = 0
  for (let window = at; window < bytes.size; window += WINDOW_BYTES) {
    const part = await bytes.read(window, Math.min(WINDOW_BYTES, bytes.size - window))
    const isEmpty = part.equals(ZERO_WINDOW.subarray(0, part.length))
    for (let place = 0; place < part.length; place += SECTOR_BYTES) {
      const offset = window + place
      if (
        isEmpty ||
        part.subarray(place, place + SECTOR_BYTES).equals(ZERO_WINDOW.subarray(0, SECTOR_BYTES))
      ) {
        if (offset < endOffset) missing++
        continue
      }
      written++
      if (offset === at) {
        if (header === null) return { kind: 'corrupt', detail: `frame ${number} begins with wrong bytes` }
      } else if (offset >= endOffset) {
        return { kind: 'corrupt', detail: `bytes behind the last frame, at ${offset}` }
      } else if (part[place] !== otherTag(number)) {
        return { kind: 'corrupt', detail: `a sector that is none of frame ${number}, at ${offset}` }
      }
    }
  }
  if (written === 0) return { kind: 'clean' }
  if (missing === 0)
    return { kind: 'corrupt', detail: `wrong checksum of frame ${number}, all of it written` }
  return { kind: 'torn' }
}

/** Finds the position at which the scan can resume after a corrupt frame. */
async function findNext(
  bytes: SegmentBytes,
  identity: SegmentIdentity,
  at: number,
  bound: number,
  number: number,
  header: FrameHeader | null,
): Promise<{ readonly offset: number; readonly number: number; readonly crc: number } | null> {
  if (header !== null) {
    const end = frameEnd(header.recordBytes, listedGroups(header.groupCount))
    return { offset: at + sectorsFor(end) * SECTOR_BYTES, number: number + 1, crc: header.frameCrc }
  }
  for (let offset = at + SECTOR_BYTES; offset < bound; offset += SECTOR_BYTES) {
    const found = decodeFrameHeader(await bytes.read(offset, SECTOR_BYTES), identity)
    if (found !== null && found.number > number) {
      return { offset, number: found.number, crc: found.previousCrc }
    }
  }
  return null
}
