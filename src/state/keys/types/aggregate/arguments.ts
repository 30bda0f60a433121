/** Argument parsers of the aggregate commands. They fail with the error texts of Redis. */
import type { ByteString } from '../../../../base/bytes.ts'
import { NOT_AN_INTEGER, SYNTAX_ERROR } from '../../errors.ts'
import { parseInteger } from '../../numbers/integers.ts'
import { type ErrorReply, error } from '../../reply.ts'
import { fail } from './control-flow.ts'
import { parseDouble } from './doubles.ts'
import type { RankRange } from './tree.ts'

export const NO_SUCH_KEY = error('ERR no such key')
export const BAD_KEY_COUNT = error('ERR numkeys should be greater than 0')
export const TIMEOUT_NEGATIVE = error('ERR timeout is negative')
export const TIMEOUT_OUT_OF_RANGE = error('ERR timeout is out of range')
const TIMEOUT_NOT_A_FLOAT = error('ERR timeout is not a float or out of range')
const NOT_POSITIVE = error('ERR value is out of range, must be positive')
const BAD_COUNT = error('ERR count should be greater than 0')
const LONG_MAX = 9_223_372_036_854_775_807n
const NOT_NEGATABLE = error(`ERR value is out of range, value must between -${LONG_MAX} and ${LONG_MAX}`)

/** Parses a 64-bit integer. Values beyond 2^53 are rounded, which is harmless because no rank or count is that large. */
export function integer(text: ByteString, problem: ErrorReply = NOT_AN_INTEGER): number {
  return Number(parseInteger(text) ?? fail(problem))
}

export function integerFrom(minimum: number, text: ByteString, problem: ErrorReply = NOT_POSITIVE): number {
  const value = integer(text, problem)
  return value < minimum ? fail(problem) : value
}

/** Any 64-bit integer except the lowest. */
export function negatableInteger(text: ByteString): number {
  const value = parseInteger(text) ?? fail(NOT_AN_INTEGER)
  return value < -LONG_MAX ? fail(NOT_NEGATABLE) : Number(value)
}

/** Converts LRANGE-style inclusive indexes (negative ones count from the end) to a rank range within `count` elements. */
export function rankRange(start: number, stop: number, count: number): RankRange {
  const from = Math.max(0, start < 0 ? count + start : start)
  const to = Math.min(count, (stop < 0 ? count + stop : stop) + 1)
  return from < to ? { from, to } : { from: 0, to: 0 }
}

/** Validates a timeout in seconds. The gateway does the waiting. */
export function checkTimeout(text: ByteString): void {
  const timeoutMs = Math.ceil((parseDouble(text) ?? fail(TIMEOUT_NOT_A_FLOAT)) * 1000)
  if (timeoutMs >= 2 ** 63) fail(TIMEOUT_OUT_OF_RANGE)
  if (timeoutMs < 0) fail(TIMEOUT_NEGATIVE)
}

/** Whether `text` is the second of two keywords. */
export function isSecondKeyword(text: ByteString | undefined, first: string, second: string): boolean {
  const word = text?.toLowerCase()
  return word === first || word === second ? word === second : fail(SYNTAX_ERROR)
}

type MultiPop = { readonly keys: readonly ByteString[]; readonly isTail: boolean; readonly count: number }

/** `numkeys key [key …] head|tail [COUNT count]`, as in LMPOP and ZMPOP. */
export function parseMultiPop(
  args: readonly ByteString[],
  countAt: number,
  head: string,
  tail: string,
): MultiPop {
  const endAt = countAt + 1 + integerFrom(1, args[countAt] as ByteString, BAD_KEY_COUNT)
  const isTail = isSecondKeyword(args[endAt], head, tail)
  let count: number | null = null
  for (let at = endAt + 1; at < args.length; at += 2) {
    const value = args[at + 1]
    if (count !== null || args[at]?.toLowerCase() !== 'count' || value === undefined) fail(SYNTAX_ERROR)
    count = integerFrom(1, value, BAD_COUNT)
  }
  return { keys: args.slice(countAt + 1, endAt), isTail, count: count ?? 1 }
}
