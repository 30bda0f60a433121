/**
 * Memory for the vectors of all collections of a node, which the kernel reads in place. Any number of small tables share
 * one region, and a table may lie in several. Memory that tables gave back is used again; the system gets it back when a
 * whole region is empty, and V8 has noticed.
 */
import type { ScanPool } from './parallel-scan.ts'
import { BLOCK_BYTES_MAX, BLOCK_BYTES_MIN, Region } from './region.ts'

/** An empty region of this size stays: a table that comes and goes would otherwise make a memory each time. */
const SPARE_BYTES_MAX = 16 * BLOCK_BYTES_MAX

export type Block = { readonly region: Region; readonly address: number; readonly sizeBytes: number }

export class VectorArena {
  readonly scanPool: ScanPool | null
  /** Made when first needed: a node without vectors has none. */
  #regions: readonly Region[] = []

  constructor(scanPool: ScanPool | null = null) {
    this.scanPool = scanPool
  }

  /** Bytes in use by tables. */
  get usedBytes(): number {
    return this.#regions.reduce((sum, { usedBytes }) => sum + usedBytes, 0)
  }

  /** Bytes taken from the system. */
  get grownBytes(): number {
    return this.#regions.reduce((sum, { bytes }) => sum + bytes.length, 0)
  }

  /** A block of about `sizeBytes`, between half as much and all of it, but at least `sizeBytesMin`. */
  allocate(sizeBytes: number, sizeBytesMin: number): Block {
    const blockBytes = Math.max(
      2 ** Math.floor(Math.log2(Math.min(sizeBytes, BLOCK_BYTES_MAX))),
      2 ** Math.ceil(Math.log2(Math.max(sizeBytesMin, BLOCK_BYTES_MIN))),
    )
    for (const region of this.#regions) {
      const address = region.allocate(blockBytes)
      if (address !== null) return { region, address, sizeBytes: blockBytes }
    }
    this.#regions = [...this.#regions, new Region()]
    return this.allocate(sizeBytes, sizeBytesMin)
  }

  free({ region, address, sizeBytes }: Block): void {
    region.release(address, sizeBytes)
    if (region.usedBytes > 0) return
    if (this.#regions.length > 1 || region.bytes.length > SPARE_BYTES_MAX)
      this.#regions = this.#regions.filter((each) => each !== region)
  }
}
