/** GETEX key [EX s | PX ms | EXAT unix-s | PXAT unix-ms | PERSIST] */
import type { ByteString } from '../../../../base/bytes.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { type ExpireUnit, expireUnitOf, parsePositiveExpireMs } from '../../expire-time.ts'
import { NO_EXPIRY, recordExpireMs, withExpiry } from '../../record.ts'
import type { ErrorReply, Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import type { Args } from '../aggregate/define-command.ts'
import { expireKey } from '../generic/expire.ts'
import { stringOf } from './strings.ts'

type GetexOptions = {
  readonly persists: boolean
  readonly unit: ExpireUnit | null
  readonly expireText: ByteString
}

export function getex(transaction: KvTransaction, args: Args): Reply | undefined {
  const options = parseOptions(args)
  if ('kind' in options) return options
  const entry = transaction.open(args[1])
  if (entry === undefined) return undefined
  const value = stringOf(entry)
  if (typeof value !== 'string' || entry.live === null) return value
  if (options.unit !== null) {
    const expireMs = parsePositiveExpireMs(options.expireText, options.unit, transaction, 'getex')
    if (typeof expireMs !== 'number') return expireMs
    expireKey(transaction, entry, expireMs)
  } else if (options.persists && recordExpireMs(entry.live) !== NO_EXPIRY) {
    // A key without an expiry is not written, so that its watchers are not aborted.
    transaction.putRecord(entry, withExpiry(entry.live, NO_EXPIRY))
    transaction.notify('g', 'persist', entry)
  }
  return value
}

function parseOptions(args: readonly ByteString[]): GetexOptions | ErrorReply {
  let persists = false
  let unitName: string | null = null
  let unit: ExpireUnit | null = null
  let expireText: ByteString = ''
  for (let index = 2; index < args.length; index++) {
    const option = (args[index] as ByteString).toLowerCase()
    const optionUnit = expireUnitOf(option)
    if (option === 'persist' && unit === null) {
      persists = true
    } else if (
      optionUnit !== null &&
      !persists &&
      (unitName ?? option) === option &&
      index + 1 < args.length
    ) {
      // A repeated expiry option is allowed: the last value applies.
      unitName = option
      unit = optionUnit
      expireText = args[++index] as ByteString
    } else {
      return SYNTAX_ERROR
    }
  }
  return { persists, unit, expireText }
}
