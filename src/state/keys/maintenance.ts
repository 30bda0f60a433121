/**
 * Maintenance that the leader proposes through the log, so that all replicas do the same work and no local
 * clock decides: deleting expired keys, expired hash fields and the members of deleted aggregates. Each call
 * processes at most about `limit` records. It replies with the amount of work found, or with `limit` if more may remain, so
 * the leader knows whether to call again.
 */
import assert from 'node:assert/strict'
import type { KeyRange } from '../../base/machine.ts'
import { unreachable } from '../../base/unreachable.ts'
import type { MaintenanceCommand } from './command.ts'
import { expiryOf } from './key-entry.ts'
import { readBatch } from './read-batch.ts'
import { NO_EXPIRY } from './record.ts'
import {
  databaseOfExpiryIndex,
  expiryIndexRange,
  firstExpiryRange,
  garbageRange,
  keyOfExpiryIndex,
  memberRange,
  parseGarbageKey,
  partitionOf,
  timeOfExpiryIndex,
} from './record-keys.ts'
import { expireSessions, idleSessionsRange } from './sessions/session.ts'
import { clearSlots } from './slots/import-records.ts'
import type { KvTransaction } from './transaction.ts'
import { collectPages, type GarbagePage } from './types/aggregate/collect-pages.ts'
import { reclaimFields } from './types/hash/hashes.ts'

/** The maximum number of records per maintenance command. More work in one log entry would stall the group. */
export const MAINTENANCE_LIMIT_MAX = 100_000
const ELSEWHERE_MAX = 2_000
/** The number of deleted aggregates that one call processes. */
const GARBAGE_VERSIONS_MAX = 64
/** Each deleted aggregate gets a fixed fraction of the limit, subject to a minimum. */
const SHARES = 8
const SHARE_MIN = 16
/** A tree page counts as this many records of the limit. */
const PAGE_WEIGHT = 8

/** Returns the amount of work done, or undefined after a cache miss. */
export function maintain(transaction: KvTransaction, command: MaintenanceCommand): number | undefined {
  switch (command.kind) {
    case 'advanceTime':
      return 0
    case 'expireDue':
      return expireDue(transaction, checkedLimit(command.limit))
    case 'collectGarbage':
      return collectGarbage(transaction, checkedLimit(command.limit))
    case 'expireSessions':
      return expireSessions(transaction, checkedLimit(command.limit))
    case 'clearSlots':
      return clearSlots(transaction, checkedLimit(command.limit))
    default:
      return unreachable(command)
  }
}

/**
 * A lower bound on the number of pending items or, if there are none, the time until which none will be due unless new
 * writes arrive.
 */
export type Waiting = number | readonly ['none until', number]

const FOREVER = Number.MAX_SAFE_INTEGER

/** The work that is due at `clockMs`. Read-only. */
export function waitingWork(
  transaction: KvTransaction,
  command: MaintenanceCommand,
  clockMs: number,
): Waiting | undefined {
  switch (command.kind) {
    case 'advanceTime':
      return 0
    case 'expireDue': {
      const due = countHere(transaction, expiryIndexRange(clockMs, reach(transaction, command.limit)))
      return due === 0 ? untilNextExpiry(transaction, clockMs) : due
    }
    case 'collectGarbage':
      return orNever(countHere(transaction, garbageRange(reach(transaction, command.limit))))
    case 'expireSessions':
      return transaction.whole(idleSessionsRange(clockMs, checkedLimit(command.limit)))?.length
    case 'clearSlots': {
      const isLeaving = transaction.scope?.ranges.some(({ state }) => state === 'leaving') === true
      return orNever(isLeaving ? 1 : 0)
    }
    default:
      return unreachable(command)
  }
}

function orNever(count: number | undefined): Waiting | undefined {
  return count === 0 ? noneUntil(FOREVER) : count
}

function noneUntil(timeMs: number): Waiting {
  return ['none until', timeMs]
}

function untilNextExpiry(transaction: KvTransaction, clockMs: number): Waiting | undefined {
  const first = transaction.whole(firstExpiryRange())
  if (first === undefined) return undefined
  const [next] = first
  // If the earliest key is already due but belongs to a migrating slot, this returns `clockMs`, so the caller keeps polling.
  return noneUntil(next === undefined ? FOREVER : Math.max(clockMs, timeOfExpiryIndex(next.key)))
}

/** Records of migrating slots are skipped, so read extra records to find others after them. */
function reach(transaction: KvTransaction, limit: number): number {
  return checkedLimit(limit) + (transaction.scope === null ? 0 : ELSEWHERE_MAX)
}

function countHere(transaction: KvTransaction, range: KeyRange): number | undefined {
  return transaction.whole(range)?.filter(({ key }) => transaction.isHere(partitionOf(key))).length
}

function expireDue(transaction: KvTransaction, limit: number): number | undefined {
  const found = transaction.whole(expiryIndexRange(transaction.timeMs, reach(transaction, limit)))
  if (found === undefined) return undefined
  const due = found.filter(({ key }) => transaction.isHere(partitionOf(key))).slice(0, limit)
  const batch = readBatch(transaction, due, ({ key }) =>
    transaction.open(keyOfExpiryIndex(key), databaseOfExpiryIndex(key)),
  )
  if (batch === undefined) return undefined
  const hashes = batch.found.filter(({ live }) => live !== null)
  for (const entry of batch.found) {
    const expireMs = expiryOf(entry)
    assert(
      expireMs !== NO_EXPIRY && expireMs <= transaction.timeMs,
      'the expiry index lists a key that has not expired',
    )
    if (entry.stored === null) transaction.removeTombstone(entry)
    else if (entry.live === null) transaction.removeRecord(entry)
  }
  // Give each hash an equal share of the limit, so that a hash with a large backlog does not delay the others.
  const share = Math.ceil(limit / hashes.length)
  const reclaimed = readBatch(transaction, hashes, (entry) => reclaimFields(transaction, entry, share))
  if (reclaimed === undefined) return undefined
  const isAll = batch.isAll && reclaimed.isAll && !hashes.some((entry) => transaction.isDue(entry))
  // If work remains, reply with `limit` so that the leader calls again.
  return isAll ? batch.found.length : limit
}

function collectGarbage(transaction: KvTransaction, limit: number): number | undefined {
  const most = Math.min(limit, GARBAGE_VERSIONS_MAX)
  const found = transaction.whole(garbageRange(reach(transaction, most)))
  if (found === undefined) return undefined
  const here = found.filter(({ key }) => transaction.isHere(partitionOf(key)))
  const garbage = here.slice(0, most).map((item) => ({ garbageKey: item.key, ...parseGarbageKey(item.key) }))
  const [first] = garbage
  if (first !== undefined && first.page !== null) return collectGarbagePages(transaction, limit)
  const versions = garbage.filter(({ page }) => page === null)
  // Limit the records read per aggregate. One call then collects many small aggregates, and a large one takes several calls,
  // without reading 64 × `limit` records.
  const share = Math.max(SHARE_MIN, Math.ceil(limit / SHARES))
  const bytesMax = transaction.limits.batchBytesMax
  const batch = readBatch(transaction, versions, ({ slot, version }) =>
    transaction.part({ ...memberRange(slot, version, share), bytesMax }),
  )
  if (batch === undefined) return undefined
  let removed = 0
  for (const [index, { records, isTruncated }] of batch.found.entries()) {
    const { garbageKey, slot } = versions[index] as (typeof versions)[number]
    const remaining = limit - removed
    if (remaining <= 0) break
    for (const member of records.slice(0, remaining)) transaction.write(slot, member.key, null, member.value)
    removed += Math.min(records.length, remaining)
    // More members may remain if the read reached its count or byte limit.
    const isEmptied = !isTruncated && records.length < share && records.length < remaining
    if (!isEmptied) continue
    transaction.write(slot, garbageKey, null, '')
    removed++
  }
  const isAll = batch.isAll && versions.length === garbage.length
  return isAll && !batch.found.some(({ isTruncated }) => isTruncated) ? removed : limit
}

/** Collects the garbage pages of many aggregates in one call, because each capped list or stream may have only one such page. */
function collectGarbagePages(transaction: KvTransaction, limit: number): number | undefined {
  const most = Math.ceil(limit / PAGE_WEIGHT)
  const found = transaction.whole(garbageRange(reach(transaction, most)))
  if (found === undefined) return undefined
  const pages = found
    .map(({ key }) => parseGarbageKey(key))
    .filter((garbage): garbage is GarbagePage => garbage.page !== null && transaction.isHere(garbage.slot))
  // Reply with `limit` so that the leader calls again, because deleting a branch page marks its children as garbage.
  return collectPages(transaction, pages.slice(0, most)) ? limit : undefined
}

function checkedLimit(limit: number): number {
  assert(Number.isSafeInteger(limit) && limit > 0, `not a limit: ${limit}`)
  return Math.min(limit, MAINTENANCE_LIMIT_MAX)
}
