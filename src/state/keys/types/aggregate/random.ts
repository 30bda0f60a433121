/** Random choices of aggregate commands. They derive from the command's seed, so all replicas agree. */
import type { ByteString } from '../../../../base/bytes.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { parseInteger } from '../../numbers/integers.ts'
import { error } from '../../reply.ts'
import { negatableInteger } from './arguments.ts'
import { fail } from './control-flow.ts'
import { checkElementCount } from './limits.ts'

const HALF_LONG_MAX = 4_611_686_018_427_387_903n
const OUT_OF_RANGE = error('ERR value is out of range')

/** A number from 0 up to, but not including, `end`. */
export type Draw = (end: number) => number

export function makeDraw(seed: number): Draw {
  let state = seed
  return (end) => {
    state = (state + 0x6d2b_79f5) | 0
    let mixed = Math.imul(state ^ (state >>> 15), state | 1)
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61)
    return Math.floor((((mixed ^ (mixed >>> 14)) >>> 0) / 0x1_0000_0000) * end)
  }
}

/** Ranks below `size`: up to `count` distinct ones, or exactly `-count` with repetition. */
export function drawRanks(draw: Draw, size: number, count: number): number[] {
  const length = size === 0 ? 0 : count < 0 ? -count : Math.min(count, size)
  checkElementCount(length)
  if (count < 0) return Array.from({ length }, () => draw(size))
  if (count >= size) return Array.from({ length }, (_, rank) => rank)
  // A partial Fisher-Yates shuffle that stores only the positions that were swapped.
  const displaced = new Map<number, number>()
  return Array.from({ length }, (_, at) => {
    const other = at + draw(size - at)
    const rank = displaced.get(other) ?? other
    displaced.set(other, displaced.get(at) ?? at)
    return rank
  })
}

/** `key count [keyword]`, as in HRANDFIELD and ZRANDMEMBER. */
export function parseRandomCount(
  args: readonly ByteString[],
  keyword: string,
): { readonly count: number; readonly withValues: boolean } {
  const text = args[2] as ByteString
  const count = negatableInteger(text)
  const withValues = args.length === 4 && args[3]?.toLowerCase() === keyword
  if (args.length > 3 && !withValues) fail(SYNTAX_ERROR)
  const exact = parseInteger(text) ?? 0
  if (withValues && (exact < -HALF_LONG_MAX || exact > HALF_LONG_MAX)) fail(OUT_OF_RANGE)
  return { count, withValues }
}
