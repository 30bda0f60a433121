/**
 * Creates, opens and removes segment files.
 *
 * A segment gets its final name only after its zeros and header are synced, and is used only after the
 * directory is synced. A file with a segment name is therefore always complete.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { storageError } from '../../base/errors/errors.ts'
import { type Disk, DiskFault, type DiskFile } from '../../env/disk.ts'
import type { Logger } from '../../env/logger.ts'
import type { Random } from '../../env/random.ts'
import type { SegmentIdentity } from './log-format.ts'
import {
  decodeSegmentHeader,
  encodeSegmentHeader,
  preparingName,
  READS_MAX,
  SECTOR_BYTES,
  segmentName,
} from './log-format.ts'
import type { UnusedTail } from './log-recovery.ts'
import { FIRST_SEGMENT_BYTES } from './segment-sizes.ts'

/** An unused tail is truncated only if it is at least the segment size divided by this. */
const TRUNCATION_GAIN_DIVISOR = 8
const ZERO_CHUNK_BYTES = 1024 * 1024
/** The number of zero bytes written between syncs, so that an append's sync never waits for the whole preallocation. */
const ZERO_SYNC_BYTES = 4 * ZERO_CHUNK_BYTES
/**
 * A segment preallocates at most this fraction of the free space. The rest of the segment is sparse, which leaves space for
 * the engines.
 */
const PREALLOCATION_SHARE_MAX = 1 / 8
const ZERO_CHUNK = Buffer.alloc(ZERO_CHUNK_BYTES)

/** An open segment that is ready for its first frame. */
export type FreshSegment = {
  readonly identity: SegmentIdentity
  readonly file: DiskFile
  readonly crc: number
  sizeBytes: number
}

export async function closeSegment(segment: FreshSegment, logger: Logger): Promise<void> {
  try {
    await segment.file.close()
  } catch (error) {
    // All live data was already synced or has been abandoned.
    logger.warning('closing a WAL segment failed', { path: segment.file.path, error })
  }
}

export class SegmentFiles {
  readonly #disk: Disk
  readonly #random: Random
  readonly directory: string

  constructor(disk: Disk, random: Random, directory: string) {
    this.#disk = disk
    this.#random = random
    this.directory = directory
  }

  path(number: number): string {
    return `${this.directory}/${segmentName(number)}`
  }

  async create(number: number, sizeBytes: number): Promise<FreshSegment> {
    assert(sizeBytes % SECTOR_BYTES === 0 && sizeBytes >= 4 * SECTOR_BYTES)
    const preparing = `${this.directory}/${preparingName(number)}`
    if (await this.#disk.exists(preparing)) await this.#disk.remove(preparing)
    const identity = { number, low: this.#random.u32(), high: this.#random.u32() }
    const header = Buffer.alloc(SECTOR_BYTES)
    encodeSegmentHeader(header, identity)
    const file = await this.#disk.open(preparing, 'create')
    try {
      await this.#allocate(file, sizeBytes)
      await file.writeAndSync([header], 0)
    } catch (error) {
      // Remove the partial file, which would occupy the last free space. If the removal fails too, its error is thrown.
      if (error instanceof DiskFault && error.errno === 'ENOSPC') await this.#disk.remove(preparing)
      throw error
    } finally {
      await file.close()
    }
    await this.#disk.rename(preparing, this.path(number))
    return this.use(number)
  }

  async #allocate(file: DiskFile, sizeBytes: number): Promise<void> {
    let bytes = this.#disk.isTemporary === true ? 0 : sizeBytes
    if (bytes >= FIRST_SEGMENT_BYTES) {
      const { freeBytes } = await this.#disk.freeSpace()
      bytes = Math.min(bytes, Math.floor(freeBytes * PREALLOCATION_SHARE_MAX))
    }
    if (bytes < sizeBytes) await file.truncate(sizeBytes)
    for (let at = 0; at < bytes; at += ZERO_CHUNK_BYTES) {
      const length = Math.min(ZERO_CHUNK_BYTES, bytes - at)
      await file.write([ZERO_CHUNK.subarray(0, length)], at)
      if ((at + length) % ZERO_SYNC_BYTES === 0) await file.datasync()
    }
  }

  /** Opens a segment that is complete and unused. */
  async use(number: number): Promise<FreshSegment> {
    await this.#disk.syncDirectory(this.directory)
    const file = await this.#disk.open(this.path(number), 'write', { dedicated: true })
    for (let attempt = 0; attempt < READS_MAX; attempt++) {
      const header = decodeSegmentHeader(await file.read(0, SECTOR_BYTES))
      if (header !== null && header.identity.number === number) {
        return { identity: header.identity, file, crc: header.crc, sizeBytes: await file.size() }
      }
    }
    await file.close()
    // The header was valid a moment ago, so the disk misread or lost it. The next startup checks again.
    const path = this.path(number)
    throw storageError('checksumMismatch', {
      message: `the header of the preallocated WAL segment ${path} is corrupt`,
      context: { path, offset: 0 },
    })
  }

  /**
   * Resizes a segment that has no frames yet, for example to fit a large frame. The new size must be durable
   * before the frame is written, or a frame that extends past its file would look corrupt instead of torn.
   */
  async resize(segment: FreshSegment, sizeBytes: number): Promise<void> {
    assert(sizeBytes % SECTOR_BYTES === 0 && sizeBytes > SECTOR_BYTES)
    await segment.file.truncate(sizeBytes)
    await segment.file.datasync()
    segment.sizeBytes = sizeBytes
  }

  async remove(number: number): Promise<void> {
    await this.#disk.remove(this.path(number))
    await this.#disk.syncDirectory(this.directory)
  }

  /** Best-effort removal of a segment without live data. The next startup removes any leftover. */
  async removeIfPossible(number: number, logger: Logger): Promise<void> {
    try {
      await this.remove(number)
    } catch (error) {
      logger.warning('removing an unused WAL segment failed', {
        path: this.path(number),
        error,
      })
    }
  }

  /**
   * Truncates the unused tail of a segment. Every startup begins a new segment, so a crash loop would otherwise fill the
   * disk. A failure is harmless: the file keeps its size.
   */
  async truncateUnusedTail({ segment, usedBytes }: UnusedTail, logger: Logger): Promise<void> {
    assert(usedBytes >= segment.end, 'live data must not be truncated')
    if (segment.isCorrupt || segment.sizeBytes - usedBytes < segment.sizeBytes / TRUNCATION_GAIN_DIVISOR)
      return
    const path = this.path(segment.number)
    try {
      const file = await this.#disk.open(path, 'write')
      try {
        await file.truncate(usedBytes)
        await file.datasync()
      } finally {
        await file.close()
      }
      segment.sizeBytes = usedBytes
    } catch (error) {
      logger.warning('truncating the unused tail of a WAL segment failed', { path, error })
    }
  }

  /** Moves a corrupt segment to the `evidence` directory, for later diagnosis. */
  async keepAsEvidence(number: number): Promise<void> {
    const evidence = `${this.directory}/evidence`
    await this.#disk.makeDirectory(evidence)
    await this.#disk.syncDirectory(this.directory)
    await this.#disk.rename(this.path(number), `${evidence}/${segmentName(number)}`)
    await this.#disk.syncDirectory(evidence)
    await this.#disk.syncDirectory(this.directory)
  }

  async removePreparing(): Promise<void> {
    for (const name of await this.#disk.list(this.directory)) {
      if (name.endsWith('.preparing')) await this.#disk.remove(`${this.directory}/${name}`)
    }
  }
}
