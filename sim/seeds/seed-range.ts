/** Parses the option `--seeds`. */
import { randomInt } from 'node:crypto'

export type SeedRange = { readonly from: number; readonly to: number }

/** Drawn seeds lie above those that tests and suites name. They fit in 32 bits. */
const DRAWN_SEEDS: SeedRange = { from: 100_000_000, to: 4_000_000_000 }
/** More than any time limit reaches. */
const DRAWN_COUNT = 100_000_000

/** Accepts `A..B` and `random`, and returns null otherwise. Prints a drawn seed at once, because the run may hang or crash. */
export function parseSeedRange(option: string | undefined): SeedRange | null {
  if (option === 'random') {
    const from = randomInt(DRAWN_SEEDS.from, DRAWN_SEEDS.to)
    console.log(`drew the first seed: ${from}`)
    return { from, to: from + DRAWN_COUNT }
  }
  const range = /^(\d+)\.\.(\d+)$/.exec(option ?? '')
  return range === null ? null : { from: Number(range[1]), to: Number(range[2]) }
}
