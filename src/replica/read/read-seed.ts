/** 2³² divided by the golden ratio. Its multiples are spread evenly. */
const GOLDEN_RATIO = 0x9e37_79b9

/** The random seed for the next read. It differs widely from the last one, even in its upper bits alone. */
export function nextSeed(last: number): number {
  return (last + GOLDEN_RATIO) >>> 0
}
