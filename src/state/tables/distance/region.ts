/**
 * One WebAssembly.Memory of up to 1 GiB, allocated in blocks, and the kernel instance that computes in it.
 *
 * V8 reserves 8 GiB of address space per memory, so growing never moves data, but tables cannot each have
 * their own. The memory is shared, so views stay valid when it grows and scan threads can read it. Nothing is
 * returned to the operating system until the whole region is dropped, so it is kept below the 4 GiB maximum.
 *
 * Blocks come from a buddy allocator: sizes are powers of two, and two free halves are merged.
 */
import assert from 'node:assert/strict'
import { storageError } from '../../../base/errors/errors.ts'
import { KERNEL_BYTES } from './kernel-bytes.ts'

export const BLOCK_BYTES_MIN = 1024
export const BLOCK_BYTES_MAX = 4 * 1024 * 1024
export const REGION_BYTES_MAX = 1024 ** 3

/** Rows that are scored by one call into the kernel. */
export const BATCH_ROWS = 4096
/** The size of the longest vector, 32,768 components, as f32. */
export const QUERY_BYTES_MAX = 32_768 * 4

const PAGE_BYTES = 65_536
const PAGES_MAX = REGION_BYTES_MAX / PAGE_BYTES

/** The kernel's scratch areas: the query, one widened row, the selected rows and the output scores. */
export const QUERY_ADDRESS = 0
export const WIDE_ADDRESS = QUERY_ADDRESS + QUERY_BYTES_MAX
export const PICKS_ADDRESS = WIDE_ADDRESS + QUERY_BYTES_MAX
export const SCORES_ADDRESS = PICKS_ADDRESS + BATCH_ROWS * 4
/**
 * The number of lanes. A lane is a private copy of the last three scratch areas, for one kernel call of a parallel scan. Its
 * pages are untouched until such a call runs.
 */
export const LANE_COUNT = 16
export const LANE_WIDE_BYTES: number = 3_072 * 4
const LANES_ADDRESS = SCORES_ADDRESS + BATCH_ROWS * 4
const LANE_BYTES = LANE_WIDE_BYTES + 2 * BATCH_ROWS * 4
const SCRATCH_BYTES = 1024 * 1024
assert(LANES_ADDRESS + LANE_COUNT * LANE_BYTES <= SCRATCH_BYTES)

export type Lane = {
  readonly wideAddress: number
  readonly picks: Uint32Array
  readonly scores: Float32Array
}

/** See kernel.wat. */
export type Kernel = {
  widen(kind: number, from: number, to: number, bytes: number): void
  measure(
    kind: number,
    rows: number,
    stride: number,
    bytes: number,
    wide: number,
    count: number,
    inverses: number,
  ): void
  score(
    metric: number,
    kind: number,
    rows: number,
    stride: number,
    inverses: number,
    picks: number,
    count: number,
    query: number,
    bytes: number,
    inverse: number,
    wide: number,
    scores: number,
  ): void
  range(isLong: number, end: number, truths: number, inside: number, outside: number): void
  rotate(from: number, to: number, bytes: number, stages: number): void
  estimate(
    group: number,
    count: number,
    codeBytes: number,
    masks: number,
    minima: number,
    bounds: number,
    tables: number,
    ...factors: [constant: number, weight: number, step: number, offset: number, margin: number]
  ): void
}

/**
 * Faster versions of two `Kernel` functions, with the same results. They return undefined if an address lies outside `memory`, or
 * if they do not support the arguments.
 */
type NativePass = {
  score(memory: Uint8Array, ...args: Parameters<Kernel['score']>): number | undefined
  estimate(memory: Uint8Array, ...args: Parameters<Kernel['estimate']>): number | undefined
}

/** For fewer bytes of vectors, a native call costs more than its prefetching saves. */
const NATIVE_SCORE_BYTES_MIN = 2_048

let kernelModule: WebAssembly.Module | null = null
let nativePass: NativePass | null = null

/** Applies to the kernels that this thread creates afterwards. */
export function setNativePass(pass: NativePass | null): void {
  nativePass = pass
}

export function hasNativePass(): boolean {
  return nativePass !== null
}

export function createKernel(memory: WebAssembly.Memory): Kernel {
  kernelModule ??= new WebAssembly.Module(KERNEL_BYTES)
  const portable = new WebAssembly.Instance(kernelModule, { arena: { memory } }).exports as Kernel
  const native = nativePass
  if (native === null) return portable
  let bytes = new Uint8Array(memory.buffer)
  return {
    ...portable,
    score: (...args) => {
      const [count, rowBytes] = [args[6], args[8]]
      if (count * rowBytes < NATIVE_SCORE_BYTES_MIN) return portable.score(...args)
      if (native.score(bytes, ...args) !== undefined) return
      // The native kernel does not support these rows, or the memory has grown beyond the view.
      if (bytes.buffer !== memory.buffer) bytes = new Uint8Array(memory.buffer)
      portable.score(...args)
    },
    estimate: (...args) => {
      if (native.estimate(bytes, ...args) !== undefined) return
      // The memory has grown beyond the view. On a scan thread even `memory.buffer` can lag, so WebAssembly runs this call.
      bytes = new Uint8Array(memory.buffer)
      portable.estimate(...args)
    },
  }
}

export class Region {
  readonly kernel: Kernel
  readonly picks: Uint32Array
  readonly scores: Float32Array
  readonly lanes: readonly Lane[]
  readonly memory: WebAssembly.Memory
  #bytes: Uint8Array
  /** The addresses of free blocks, indexed by log2 of their size. */
  readonly #free: readonly Set<number>[] = Array.from({ length: 23 }, () => new Set<number>())
  #usedBytes = 0

  readonly #bytesMax: number

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
    const initial = BLOCK_BYTES_MAX / PAGE_BYTES
    this.memory = orExhausted(() => new WebAssembly.Memory({ initial, maximum: PAGES_MAX, shared: true }))
    this.#bytes = new Uint8Array(this.memory.buffer)
    this.kernel = createKernel(this.memory)
    this.#free[sizeClass(BLOCK_BYTES_MAX)]?.add(0)
    assert.equal(this.allocate(SCRATCH_BYTES), 0)
    this.#usedBytes = 0
    this.picks = new Uint32Array(this.memory.buffer, PICKS_ADDRESS, BATCH_ROWS)
    this.scores = new Float32Array(this.memory.buffer, SCORES_ADDRESS, BATCH_ROWS)
    this.lanes = Array.from({ length: LANE_COUNT }, (_, lane) => {
      const wideAddress = LANES_ADDRESS + lane * LANE_BYTES
      const picks = new Uint32Array(this.memory.buffer, wideAddress + LANE_WIDE_BYTES, BATCH_ROWS)
      const scores = new Float32Array(this.memory.buffer, picks.byteOffset + picks.byteLength, BATCH_ROWS)
      return { wideAddress, picks, scores }
    })
  }

  /** A view of the whole memory at its current size. Earlier views stay valid. */
  get bytes(): Uint8Array {
    return this.#bytes
  }

  get usedBytes(): number {
    return this.#usedBytes
  }

  /** Allocates an uninitialised block of `sizeBytes`, a power of two. Returns null if the region is full. */
  allocate(sizeBytes: number): number | null {
    const wanted = sizeClass(sizeBytes)
    let found = wanted
    while (found < this.#free.length && this.#freeOf(found).size === 0) found++
    if (found === this.#free.length) {
      if (this.#bytes.length >= this.#bytesMax) return null
      this.#grow()
      found--
    }
    const [address] = this.#freeOf(found)
    assert(address !== undefined)
    this.#freeOf(found).delete(address)
    // Split the block, freeing its unused halves.
    while (found > wanted) {
      found--
      this.#freeOf(found).add(address + 2 ** found)
    }
    this.#usedBytes += sizeBytes
    return address
  }

  release(address: number, sizeBytes: number): void {
    let at = address
    let size = sizeClass(sizeBytes)
    const largest = this.#free.length - 1
    while (size < largest) {
      const buddy = at % 2 ** (size + 1) === 0 ? at + 2 ** size : at - 2 ** size
      if (!this.#freeOf(size).delete(buddy)) break
      at = Math.min(at, buddy)
      size++
    }
    assert(!this.#freeOf(size).has(at), 'a block is freed twice')
    this.#freeOf(size).add(at)
    this.#usedBytes -= sizeBytes
    assert(this.#usedBytes >= 0)
  }

  #grow(): void {
    const address = this.#bytes.length
    orExhausted(() => this.memory.grow(BLOCK_BYTES_MAX / PAGE_BYTES))
    this.#bytes = new Uint8Array(this.memory.buffer)
    this.#freeOf(this.#free.length - 1).add(address)
  }

  #freeOf(size: number): Set<number> {
    return this.#free[size] ?? assert.fail(`invalid block size: 2^${size}`)
  }
}

function orExhausted<Result>(grow: () => Result): Result {
  try {
    return grow()
  } catch (cause) {
    throw storageError('memoryExhausted', { message: 'out of memory for vectors', cause })
  }
}

function sizeClass(sizeBytes: number): number {
  const size = 31 - Math.clz32(sizeBytes)
  assert(sizeBytes === 2 ** size && sizeBytes >= BLOCK_BYTES_MIN && sizeBytes <= BLOCK_BYTES_MAX)
  return size
}
