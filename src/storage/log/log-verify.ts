/**
 * Reads the log's files again while the log goes on, and says where they are not what was written
 * (docs/internals/formats/log.md, "Scrubbing").
 *
 * What a start would read counts: every frame up to the last one synced; the room behind it, which has to be
 * zeros for a torn frame to be told from a rotten one; and the segment prepared next.
 *
 * Failure model: a sector that can't be read is damage, and so is a file that is gone. A failure that says nothing
 * about the bytes is thrown.
 */
import { Buffer } from 'node:buffer'
import type { Disk, DiskFile } from '../../env/disk.ts'
import { DiskFault } from '../../env/disk.ts'
import { decodeSegmentHeader, SECTOR_BYTES } from './log-format.ts'
import { readOpening, SegmentBytes, scanSegment } from './segment-scan.ts'
import type { Pace, RottenPlace } from './shared-log.ts'

const WINDOW_BYTES = 1024 * 1024
const ZERO_WINDOW = Buffer.alloc(WINDOW_BYTES)

export type VerifyContext = { readonly disk: Disk; readonly pace: Pace }
export type VerifiedSegment = { readonly path: string; readonly number: number; readonly end: number }

/** All that counts of one segment, up to `end`. */
export async function verifySegment(
  { disk, pace }: VerifyContext,
  { path, number, end }: VerifiedSegment,
): Promise<readonly RottenPlace[]> {
  if (!(await disk.exists(path))) return [{ path, offset: 0, detail: 'the file is missing' }]
  const file = await disk.open(path, 'read')
  const rotten: RottenPlace[] = []
  try {
    const bytes = new SegmentBytes(file, end, 'rotten')
    const opening = await readOpening(bytes, number)
    if (opening === null) return [{ path, offset: 0, detail: 'neither header nor first frame can be read' }]
    if (opening.headerIsRotten) rotten.push({ path, offset: 0, detail: 'the header is damaged' })
    let at = 0
    for await (const piece of scanSegment(bytes, opening, end)) {
      if (piece.kind === 'rotten') rotten.push({ path, offset: piece.offset, detail: piece.detail })
      const reached = piece.kind === 'frame' ? piece.endOffset : piece.offset
      await pace(Math.max(0, reached - at))
      at = reached
    }
  } finally {
    await file.close()
  }
  return rotten
}

/**
 * Whether there is nothing but zeros in a file from `writtenTo` on. That may move on meanwhile: it is asked after each
 * read, when it covers every write that the read may have seen.
 */
export async function verifyUnwritten(
  { disk, pace }: VerifyContext,
  path: string,
  sizeBytes: number,
  writtenTo: () => number,
): Promise<RottenPlace | null> {
  const file = await disk.open(path, 'read')
  try {
    for (let at = writtenTo(); at < sizeBytes; ) {
      const bytes = await readOrNull(file, at, Math.min(WINDOW_BYTES, sizeBytes - at))
      if (bytes !== null && bytes.length === 0) break
      const from = Math.max(0, writtenTo() - at)
      const length = bytes?.length ?? 1
      if (from < length && (bytes === null || !isZero(bytes.subarray(from)))) {
        return { path, offset: at + from, detail: 'bytes where nothing was written' }
      }
      await pace(length)
      at = Math.max(at + length, writtenTo())
    }
    return null
  } finally {
    await file.close()
  }
}

/** Of the segment that will be used next. */
export async function verifyPrepared(
  context: VerifyContext,
  path: string,
  number: number,
  sizeBytes: number,
): Promise<RottenPlace | null> {
  const file = await context.disk.open(path, 'read')
  try {
    const header = await readOrNull(file, 0, SECTOR_BYTES)
    const known = header === null || header.length < SECTOR_BYTES ? null : decodeSegmentHeader(header)
    if (known?.identity.number !== number) return { path, offset: 0, detail: 'the header is damaged' }
  } finally {
    await file.close()
  }
  return verifyUnwritten(context, path, sizeBytes, () => SECTOR_BYTES)
}

function isZero(bytes: Buffer): boolean {
  return bytes.equals(ZERO_WINDOW.subarray(0, bytes.length))
}

/** Null: the disk can't read it. */
async function readOrNull(file: DiskFile, offset: number, length: number): Promise<Buffer | null> {
  try {
    return await file.read(offset, length)
  } catch (error) {
    if (error instanceof DiskFault && error.errno === 'EIO') return null
    throw error
  }
}
