/**
 * The one-bit codes of a table's leading rows (sign-quantizer.ts), in blocks of the arena. They stay in memory even if the vectors
 * are in a file. Each block also has the scratch space for one query: a mask and a minimum per group, and a bound per row.
 */
import type { Metric } from './metric.ts'
import { type KernelCall, PARALLEL_BYTES_MIN } from './parallel-scan.ts'
import { LANE_COUNT, QUERY_ADDRESS } from './region.ts'
import { GROUP_ROWS, groupBytesOf, SignQuantizer } from './sign-quantizer.ts'
import type { Block, VectorArena } from './vector-arena.ts'

const BLOCK_BYTES = 256 * 1024
const STEP_BLOCKS = 32
const MASK_BYTES = GROUP_ROWS / 8
const SCRATCH_BYTES = (GROUP_ROWS + 1) * Float32Array.BYTES_PER_ELEMENT + MASK_BYTES
const FLOAT_MAX = 3.402_823_466_385_288_6e38
/** The first cutoff admits rows of about `SAMPLE_GROUPS` groups, and each later one `RANK_GROWTH` times as many. */
const SAMPLE_GROUPS = 16
const RANK_GROWTH = 3

/** The bounds of consecutive groups. Excluded rows have the bound infinity. */
type BoundRun = { readonly firstRow: number; readonly bounds: Float32Array; readonly minima: Float32Array }
type CodeBlock = Block & BoundRun & { readonly masks: Uint8Array }

/** The memory that the codes of this many rows take. */
export function signCodeBytes(rows: number, dimension: number): number {
  return Math.ceil(rows / GROUP_ROWS / groupsPerBlock(dimension)) * BLOCK_BYTES
}

function groupsPerBlock(dimension: number): number {
  return Math.floor(BLOCK_BYTES / (groupBytesOf(dimension) + SCRATCH_BYTES))
}

export class SignCodes {
  readonly metric: Metric
  /** The mean number of rows that probe queries had to rescore, out of `rows`. Null until the first build has ended. */
  calibration: { readonly rows: number; readonly rescored: number } | null = null
  readonly #arena: VectorArena
  readonly #quantizer: SignQuantizer
  readonly #groupBytes: number
  readonly #blockGroups: number
  #blocks: CodeBlock[] = []
  #count = 0

  constructor(arena: VectorArena, metric: Metric, dimension: number, sample: readonly Float32Array[]) {
    this.metric = metric
    this.#arena = arena
    this.#quantizer = new SignQuantizer(metric, dimension, sample)
    this.#groupBytes = groupBytesOf(dimension)
    this.#blockGroups = groupsPerBlock(dimension)
  }

  /** A multiple of `GROUP_ROWS`, and 0 once the codes are freed. */
  get count(): number {
    return this.#count
  }

  get memoryBytes(): number {
    return this.#blocks.length * BLOCK_BYTES
  }

  /** The rows that a scan estimates between two yields. */
  get stepRows(): number {
    return STEP_BLOCKS * this.#blockGroups * GROUP_ROWS
  }

  /** Encodes `GROUP_ROWS` concatenated vectors. Throws `memoryExhausted`. */
  appendGroup(vectors: Float32Array): void {
    const group = (this.#count / GROUP_ROWS) % this.#blockGroups
    if (group === 0) this.#addBlock()
    const { region, address } = this.#blocks.at(-1) as CodeBlock
    this.#quantizer.encode(vectors, region, address + group * this.#groupBytes)
    this.#count += GROUP_ROWS
  }

  /** Bounds the distances of the allowed rows from `firstRow` up to `endRow`. The result is valid only until the caller yields. */
  estimate(
    query: Float32Array,
    allowed: Uint8Array | null,
    firstRow: number,
    endRow: number,
  ): DistanceBounds {
    const { tables, factors } = this.#quantizer.prepare(query, (this.#blocks[0] as CodeBlock).region)
    const calls: KernelCall[] = []
    const runs: BoundRun[] = []
    for (const block of this.#blocks) {
      const { region, address, masks, bounds } = block
      const [from, to] = [
        Math.max(0, firstRow - block.firstRow),
        Math.min(bounds.length, endRow - block.firstRow),
      ]
      if (from >= to) continue
      if (region !== calls.at(-1)?.region) region.bytes.set(tables, QUERY_ADDRESS)
      writeMasks(masks, allowed?.subarray(block.firstRow / 8) ?? null, from, to)
      const minima = block.minima.subarray(0, Math.ceil(to / GROUP_ROWS))
      const scratch = [masks.byteOffset, minima.byteOffset, bounds.byteOffset, QUERY_ADDRESS] as const
      const { codeBytes } = this.#quantizer
      calls.push({
        region,
        name: 'estimate',
        args: [address, minima.length, codeBytes, ...scratch, ...factors],
      })
      runs.push({ firstRow: block.firstRow, bounds, minima })
    }
    const pool = this.#arena.scanPool
    if (pool?.isActive === true && calls.length * BLOCK_BYTES >= 2 * PARALLEL_BYTES_MIN)
      for (let at = 0; at < calls.length; at += LANE_COUNT) pool.run(calls.slice(at, at + LANE_COUNT))
    else for (const { region, args } of calls) region.kernel.estimate(...args)
    return new DistanceBounds(runs)
  }

  free(): void {
    for (const block of this.#blocks) this.#arena.free(block)
    this.#blocks = []
    this.#count = 0
  }

  #addBlock(): void {
    const groups = this.#blockGroups
    const block = this.#arena.allocate(BLOCK_BYTES, BLOCK_BYTES)
    const { buffer } = block.region.bytes
    const bounds = new Float32Array(buffer, block.address + groups * this.#groupBytes, groups * GROUP_ROWS)
    const minima = new Float32Array(buffer, bounds.byteOffset + bounds.byteLength, groups)
    const masks = new Uint8Array(buffer, minima.byteOffset + minima.byteLength, groups * MASK_BYTES)
    this.#blocks.push({ firstRow: this.#count, bounds, minima, masks, ...block })
  }
}

/** Sets the bits of the allowed rows from `from` up to `to`, and clears all others. */
function writeMasks(masks: Uint8Array, allowed: Uint8Array | null, from: number, to: number): void {
  const [first, last] = [from >>> 3, (to - 1) >>> 3]
  if (allowed === null) masks.fill(0xff)
  else masks.set(allowed.subarray(0, last + 1))
  masks.fill(0, 0, first).fill(0, last + 1)
  masks[first] = (masks[first] as number) & (0xff << (from & 7))
  masks[last] = (masks[last] as number) & (0xff >>> (-to & 7))
}

/** Returns the rows of one query in batches of ascending bounds. */
export class DistanceBounds {
  readonly #runs: readonly BoundRun[]
  /** The rows up to this bound have been returned. It starts as NaN, because a bound can be minus infinity. */
  #taken = Number.NaN

  constructor(runs: readonly BoundRun[]) {
    this.#runs = runs
  }

  /** Ascending bounds that admit geometrically more rows. The last one admits all. */
  cutoffs(): number[] {
    const sample: number[] = []
    for (const { minima } of this.#runs)
      for (let group = 0; group < minima.length;) {
        const isAllowed = (minima[group] as number) <= FLOAT_MAX
        if (isAllowed) sample.push(minima[group] as number)
        group += isAllowed ? SAMPLE_GROUPS : 1
      }
    const sorted = new Float32Array(sample).sort()
    const cutoffs: number[] = []
    for (let rank = 1; rank <= sorted.length; rank *= RANK_GROWTH) cutoffs.push(sorted[rank - 1] as number)
    return [...cutoffs, Number.POSITIVE_INFINITY]
  }

  /** The rows whose bound is at most `cutoff`, in ascending order, except those that an earlier call has returned. */
  take(cutoff: number): Uint32Array {
    const [low, high] = [this.#taken, Math.min(cutoff, FLOAT_MAX)]
    if (high <= low) return new Uint32Array()
    const rows: number[] = []
    for (const { firstRow, bounds, minima } of this.#runs)
      for (let group = 0; group < minima.length; group++) {
        if ((minima[group] as number) > high) continue
        // A mask avoids one unpredictable branch per row.
        let found = 0
        for (let at = 0; at < GROUP_ROWS; at++) {
          const bound = bounds[group * GROUP_ROWS + at] as number
          found |= (Number(bound <= high) & ~Number(bound <= low)) << at
        }
        for (; found !== 0; found &= found - 1)
          rows.push(firstRow + group * GROUP_ROWS + 31 - Math.clz32(found & -found))
      }
    this.#taken = high
    return new Uint32Array(rows)
  }
}
