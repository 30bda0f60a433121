/**
 * Tests a full block of numbers against a range with WebAssembly SIMD. Including the copies, that is several times as fast as a loop
 * in JavaScript.
 *
 * Failure model: tables without vectors must also work on a host that lacks SIMD or the address space for a WebAssembly memory.
 * There, the caller uses its own loop.
 */
import type { NumberValues } from '../columns/column.ts'
import { createKernel, type Kernel } from '../distance/region.ts'
import { BLOCK_ROWS } from './blocks.ts'
import { FALSE, makeTruths, TRUE, type Truths } from './truth.ts'

const BOUNDS_ADDRESS = BLOCK_ROWS * 8
const TRUTHS_ADDRESS = BOUNDS_ADDRESS + 16

/** `longs` and `doubles` are views of the same block of values, which the two bounds follow. */
type Scratch = {
  readonly kernel: Kernel
  readonly longs: BigInt64Array
  readonly doubles: Float64Array
  readonly truths: Truths
}

let scratch: Scratch | null | undefined

/** The bounds are inclusive and have the type of the values. Returns null for a partial block, or without the kernel. */
export function testBlockRange(
  values: BigInt64Array | NumberValues,
  low: bigint | number,
  high: bigint | number,
  isInside: boolean,
): Truths | null {
  if (values.length !== BLOCK_ROWS) return null
  if (scratch === undefined) scratch = createScratch()
  if (scratch === null) return null
  const isLong = values instanceof BigInt64Array
  if (isLong) scratch.longs.set(values)
  else scratch.doubles.set(values)
  const bounds = isLong ? scratch.longs : scratch.doubles
  bounds[BLOCK_ROWS] = low
  bounds[BLOCK_ROWS + 1] = high
  scratch.kernel.range(
    Number(isLong),
    BOUNDS_ADDRESS,
    TRUTHS_ADDRESS,
    isInside ? TRUE : FALSE,
    isInside ? FALSE : TRUE,
  )
  const truths = makeTruths(BLOCK_ROWS)
  truths.set(scratch.truths)
  return truths
}

function createScratch(): Scratch | null {
  try {
    const memory = new WebAssembly.Memory({ initial: 1, maximum: 1, shared: true })
    const { buffer } = memory
    const truths = new Uint8Array(buffer, TRUTHS_ADDRESS, BLOCK_ROWS)
    return {
      kernel: createKernel(memory),
      longs: new BigInt64Array(buffer),
      doubles: new Float64Array(buffer),
      truths,
    }
  } catch {
    return null
  }
}
