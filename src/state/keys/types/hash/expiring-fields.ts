/** The hash commands that read or change the expiry of fields. */

import type { ByteString } from '../../../../base/bytes.ts'
import { toLogicalMs } from '../../../../base/clock-offset.ts'
import { memberExpireMs, NO_EXPIRY } from '../../record.ts'
import type { Reply } from '../../reply.ts'
import { replyBytes } from '../../reply-size.ts'
import type { KvTransaction } from '../../transaction.ts'
import { isLongRead, walkKeys } from '../../whole-range.ts'
import type { Args } from '../aggregate/define-command.ts'
import type { Dictionary } from '../aggregate/dictionary.ts'
import { withinReplyLimit } from '../aggregate/limits.ts'
import { isLive } from '../aggregate/member-index.ts'
import { parseAccess, parseExpire, parseFields } from './field-arguments.ts'
import { fieldValues, memberKeysOf, openHash } from './hashes.ts'

/** The reply for one field. */
const Outcome = { absent: -2, persistent: -1, skipped: 0, changed: 1, deleted: 2 } as const

/** The HEXPIRE family. */
export function hexpire(transaction: KvTransaction, args: Args): Reply {
  const hash = openHash(transaction, args[1])
  const { fields, expireMs, condition } = parseExpire(args, transaction)
  const isPast = transaction.isPast(expireMs)
  hash.prefetch(fields)
  const outcomes = fields.map((field) => {
    const value = hash.get(field)
    if (value === null) return Outcome.absent
    if (!isAllowed(condition, hash.expiryOf(field), expireMs)) return Outcome.skipped
    putUntil(hash, field, value, expireMs)
    return isPast ? Outcome.deleted : Outcome.changed
  })
  if (outcomes.some((outcome) => outcome > 0)) hash.save(isPast ? 'hdel' : 'hexpire')
  return outcomes
}

/** A field without an expiry counts as expiring after all others. */
function isAllowed(condition: string | null, currentMs: number, nextMs: number): boolean {
  if (currentMs === NO_EXPIRY) return condition !== 'xx' && condition !== 'gt'
  if (condition === 'gt') return nextMs > currentMs
  return condition === 'lt' ? nextMs < currentMs : condition !== 'nx'
}

/** An expiry in the past deletes the field. */
function putUntil(hash: Dictionary, field: ByteString, value: ByteString, expireMs: number): void {
  if (hash.key.transaction.isPast(expireMs)) hash.put(field, null)
  else hash.put(field, value, expireMs)
}

/** HTTL, HPTTL, HEXPIRETIME and HPEXPIRETIME. Seconds are rounded up. */
export function httl(transaction: KvTransaction, args: Args): Reply | undefined {
  const hash = openHash(transaction, args[1])
  const fields = parseFields(args)
  const baseMs = args[0].endsWith('ttl') ? transaction.nowMs : toLogicalMs(0, transaction)
  const unitMs = args[0].startsWith('hp') ? 1 : 1000
  const timeOf = (expireMs: number): number =>
    expireMs === NO_EXPIRY ? Outcome.persistent : Math.ceil((expireMs - baseMs) / unitMs)
  if (hash.index === null || !isLongRead(transaction, fields.length)) {
    hash.prefetch(fields)
    return fields.map((field) => (hash.get(field) === null ? Outcome.absent : timeOf(hash.expiryOf(field))))
  }
  const times: number[] = []
  const take = (member: ByteString | null): number => {
    const time =
      member !== null && isLive(transaction, member) ? timeOf(memberExpireMs(member)) : Outcome.absent
    times.push(time)
    return replyBytes(time)
  }
  return walkKeys(transaction, memberKeysOf(hash.index.prefix, fields), take, () => times)
}

export function hpersist(transaction: KvTransaction, args: Args): Reply {
  const hash = openHash(transaction, args[1])
  const fields = parseFields(args)
  hash.prefetch(fields)
  const outcomes = fields.map((field) => {
    const value = hash.get(field)
    if (value === null) return Outcome.absent
    if (hash.expiryOf(field) === NO_EXPIRY) return Outcome.persistent
    hash.put(field, value)
    return Outcome.changed
  })
  if (outcomes.includes(Outcome.changed)) hash.save('hpersist')
  return outcomes
}

export function hgetdel(transaction: KvTransaction, args: Args): Reply {
  const hash = openHash(transaction, args[1])
  const fields = parseFields(args)
  hash.prefetch(fields)
  const values = fields.map((field) => {
    const value = hash.get(field)
    if (value !== null) hash.put(field, null)
    return value
  })
  if (values.some((value) => value !== null)) hash.save('hdel')
  return values
}

export function hgetex(transaction: KvTransaction, args: Args): Reply {
  const hash = openHash(transaction, args[1])
  const { words: fields, expiry } = parseAccess(args, transaction)
  const expireMs = typeof expiry === 'number' ? expiry : NO_EXPIRY
  let isChanged = false
  hash.prefetch(fields)
  const values = fields.map((field) => {
    const value = hash.get(field)
    if (value === null || expiry === null) return value
    if (expiry === 'persist' && hash.expiryOf(field) === NO_EXPIRY) return value
    putUntil(hash, field, value, expireMs)
    isChanged = true
    return value
  })
  withinReplyLimit(values)
  if (isChanged) hash.save(expiry === 'persist' ? 'hpersist' : expiryEvent(transaction, expireMs))
  return values
}

export function hsetex(transaction: KvTransaction, args: Args): Reply {
  const { words, expiry, condition } = parseAccess(args, transaction)
  const values = fieldValues(transaction, words, 0)
  const hash = openHash(transaction, args[1])
  hash.prefetch(values.keys())
  if (condition !== null && hash.filter([...values.keys()], condition === 'fnx').length > 0) return 0
  const expireMs = typeof expiry === 'number' ? expiry : NO_EXPIRY
  for (const [field, value] of values)
    putUntil(hash, field, value, expiry === 'keepttl' ? hash.expiryOf(field) : expireMs)
  if (expireMs === NO_EXPIRY) hash.save('hset')
  else hash.save('hset', expiryEvent(transaction, expireMs))
  return 1
}

function expiryEvent(transaction: KvTransaction, expireMs: number): string {
  return transaction.isPast(expireMs) ? 'hdel' : 'hexpire'
}
