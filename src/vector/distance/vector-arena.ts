/**
 * The memory for the vectors of all a node's collections, which the kernel reads in place. Many small tables
 * share one region, and a table may span several. Freed blocks are reused. Memory returns to the operating
 * system once a whole region is empty and V8 has collected it.
 */
import type { ScanPool } from './parallel-scan.ts'
import { BLOCK_BYTES_MAX, BLOCK_BYTES_MIN, Region } from './region.ts'

/**
 * An empty region up to this size is kept, so that a short-lived table does not create a new memory each
 * time.
 */
const SPARE_BYTES_MAX = 16 * BLOCK_BYTES_MAX

export type Block = { readonly region: Region; readonly address: number; readonly sizeBytes: number }

export class VectorArena {
  readonly scanPool: ScanPool | null
  /** Created on demand, so a node without vectors has none. */
  #regions: readonly Region[] = []

  constructor(scanPool: ScanPool | null = null) {
    this.scanPool = scanPool
  }

  /** Bytes in use by tables. */
  get usedBytes(): number {
    return this.#regions.reduce((sum, { usedBytes }) => sum + usedBytes, 0)
  }

  /** Bytes allocated from the operating system. */
  get grownBytes(): number {
    return this.#regions.reduce((sum, { bytes }) => sum + bytes.length, 0)
  }

  /** Allocates a block of between half and all of `sizeBytes`, but at least `sizeBytesMin`. */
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
