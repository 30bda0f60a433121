/** Of 2³²: multiples of it are spread evenly. */
const GOLDEN_RATIO = 0x9e37_79b9

/** For the next read, which is to draw other numbers: far from the last one, also where only its upper bits count. */
export function nextSeed(last: number): number {
  return (last + GOLDEN_RATIO) >>> 0
}
