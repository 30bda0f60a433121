/** The EXPIRE family (key time [NX | XX | GT | LT]), the TTL family and PERSIST. */

import type { ByteString } from '../../../../base/bytes.ts'
import { toWallMs } from '../../../../base/clock-offset.ts'
import { EXPIRE_GT_LT_CONFLICT, EXPIRE_NX_CONFLICT } from '../../errors.ts'
import { type ExpireUnit, parseExpireMs } from '../../expire-time.ts'
import { NO_EXPIRY, recordExpireMs, withExpiry } from '../../record.ts'
import { type ErrorReply, error, type Reply } from '../../reply.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import type { Args } from '../aggregate/define-command.ts'

/** Special replies of the TTL family. */
const NEVER_EXPIRES = -1
const NO_SUCH_KEY = -2

type Conditions = {
  ifNone: boolean
  ifAny: boolean
  ifLater: boolean
  ifEarlier: boolean
}

export function setKeyExpiry(
  transaction: KvTransaction,
  args: readonly ByteString[],
  unit: ExpireUnit,
): Reply | undefined {
  const conditions = parseConditions(args)
  if ('kind' in conditions) return conditions
  const expireMs = parseExpireMs(args[2] as ByteString, unit, transaction, args[0] as ByteString)
  if (typeof expireMs !== 'number') return expireMs
  const entry = transaction.open(args[1] as ByteString)
  if (entry === undefined) return undefined
  if (entry.live === null || !conditionsHold(conditions, recordExpireMs(entry.live), expireMs)) return 0
  expireKey(transaction, entry, expireMs)
  return 1
}

/** Sets the expiry of an existing key. A time in the past deletes the key. */
export function expireKey(transaction: KvTransaction, entry: KeyEntry, expireMs: number): void {
  const isPast = expireMs <= transaction.timeMs
  if (isPast) transaction.removeRecord(entry)
  else transaction.putRecord(entry, withExpiry(entry.live as ByteString, expireMs))
  transaction.notify('g', isPast ? 'del' : 'expire', entry)
}

function parseConditions(args: readonly ByteString[]): Conditions | ErrorReply {
  const conditions: Conditions = { ifNone: false, ifAny: false, ifLater: false, ifEarlier: false }
  for (let index = 3; index < args.length; index++) {
    const option = args[index] as ByteString
    switch (option.toLowerCase()) {
      case 'nx':
        conditions.ifNone = true
        break
      case 'xx':
        conditions.ifAny = true
        break
      case 'gt':
        conditions.ifLater = true
        break
      case 'lt':
        conditions.ifEarlier = true
        break
      default:
        return error(`ERR Unsupported option ${option}`)
    }
  }
  const { ifNone, ifAny, ifLater, ifEarlier } = conditions
  if (ifNone && (ifAny || ifLater || ifEarlier)) return EXPIRE_NX_CONFLICT
  if (ifLater && ifEarlier) return EXPIRE_GT_LT_CONFLICT
  return conditions
}

/** A key without expiry counts as one that expires after every other. */
function conditionsHold(conditions: Conditions, before: number, after: number): boolean {
  const hasExpiry = before !== NO_EXPIRY
  if (conditions.ifNone && hasExpiry) return false
  if (conditions.ifAny && !hasExpiry) return false
  if (conditions.ifLater && (!hasExpiry || after <= before)) return false
  if (conditions.ifEarlier && hasExpiry && after >= before) return false
  return true
}

/** PERSIST key */
export function persist(transaction: KvTransaction, args: Args): Reply | undefined {
  const entry = transaction.open(args[1])
  if (entry === undefined) return undefined
  if (entry.live === null || recordExpireMs(entry.live) === NO_EXPIRY) return 0
  transaction.putRecord(entry, withExpiry(entry.live, NO_EXPIRY))
  transaction.notify('g', 'persist', entry)
  return 1
}

/** TTL, PTTL, EXPIRETIME and PEXPIRETIME. Seconds are rounded to the nearest. */
export function ttl(transaction: KvTransaction, [name, key]: Args): Reply | undefined {
  const entry = transaction.open(key)
  if (entry === undefined) return undefined
  if (entry.live === null) return NO_SUCH_KEY
  const expireMs = recordExpireMs(entry.live)
  if (expireMs === NO_EXPIRY) return NEVER_EXPIRES
  const milliseconds = name.endsWith('ttl') ? expireMs - transaction.nowMs : toWallMs(expireMs, transaction)
  return name.startsWith('p') ? milliseconds : Math.floor((milliseconds + 500) / 1000)
}
