/** The MAXLEN and MINID options of XADD and XTRIM. */
import type { ByteString } from '../../../../base/bytes.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { error } from '../../reply.ts'
import { integer } from '../aggregate/arguments.ts'
import { fail } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import type { Stream } from './stream.ts'
import { parseId, type StreamId } from './stream-ids.ts'

/** Approximate trimming removes whole blocks of this many entries, as Redis does by default. */
export const BLOCK_ENTRIES = 100
const DEFAULT_LIMIT = 100 * BLOCK_ENTRIES

type Trimming = {
  /** A maximum length or a minimum ID. Null: no trimming. */
  threshold: number | StreamId | null
  isApproximate: boolean
  limit: number | null
}

/** `idAt`: the position of XADD's ID, which ends the options. */
export function parseTrimming(args: Args): {
  readonly trimming: Trimming
  readonly mayCreate: boolean
  readonly idAt: number
} {
  const isAdd = args[0] === 'xadd'
  const trimming: Trimming = { threshold: null, isApproximate: false, limit: null }
  let mayCreate = true
  let at = 2
  for (; at < args.length; at++) {
    const option = args[at]?.toLowerCase()
    const hasValue = at + 1 < args.length
    if ((option === 'maxlen' || option === 'minid') && hasValue) at = parseThreshold(args, at, trimming)
    else if (option === 'limit' && hasValue) trimming.limit = notNegative('LIMIT', args[++at] as ByteString)
    else if (!isAdd) fail(SYNTAX_ERROR)
    else if (option === 'nomkstream') mayCreate = false
    else break
  }
  const id = args[at]
  // Redis reports an invalid ID before a conflict between options.
  if (id !== undefined && id !== '*') parseId(id.replace(/-\*$/, '-0'))
  checkCombination(trimming, isAdd)
  return { trimming, mayCreate, idAt: at }
}

/** Returns the position of the last word of the option. */
function parseThreshold(args: Args, at: number, trimming: Trimming): number {
  if (trimming.threshold !== null) failSyntax('MAXLEN and MINID options at the same time are not compatible')
  const hasOperator = at + 2 < args.length && (args[at + 1] === '~' || args[at + 1] === '=')
  const valueAt = at + (hasOperator ? 2 : 1)
  const value = args[valueAt] as ByteString
  trimming.isApproximate = hasOperator && args[at + 1] === '~'
  trimming.threshold = args[at]?.toLowerCase() === 'maxlen' ? notNegative('MAXLEN', value) : parseId(value)
  return valueAt
}

function checkCombination({ threshold, isApproximate, limit }: Trimming, isAdd: boolean): void {
  if (threshold === null && (limit ?? 0) > 0)
    failSyntax('LIMIT cannot be used without specifying a trimming strategy')
  if (threshold === null && !isAdd) failSyntax('XTRIM must be called with a trimming strategy')
  if (limit !== null && !isApproximate) failSyntax('LIMIT cannot be used without the special ~ option')
}

function notNegative(option: string, text: ByteString): number {
  const value = integer(text)
  return value < 0 ? fail(error(`ERR The ${option} argument must be >= 0.`)) : value
}

function failSyntax(problem: string): never {
  fail(error(`ERR syntax error, ${problem}`))
}

/** Returns the number of entries removed. */
export function trim({ entries, count }: Stream, { threshold, isApproximate, limit }: Trimming): number {
  if (threshold === null) return 0
  let removed = typeof threshold === 'number' ? Math.max(0, count - threshold) : entries.rankOf(threshold)
  if (isApproximate) {
    removed = Math.min(removed, (limit ?? DEFAULT_LIMIT) || removed)
    if (removed < count) removed -= removed % BLOCK_ENTRIES
  }
  entries.remove(0, removed)
  return removed
}
