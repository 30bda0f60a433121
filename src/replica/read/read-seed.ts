/** 2³² divided by the golden ratio. Its multiples are spread evenly. */
const GOLDEN_RATIO = 0x9e37_79b9

/** Returns the random seed for the next read. Consecutive seeds differ widely, even if only their upper bits are used. */
export function nextSeed(last: number): number {
  return (last + GOLDEN_RATIO) >>> 0
}
