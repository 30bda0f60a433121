/**
 * The replicated script cache: source by SHA-1, evicted oldest first (docs/internals/formats/keyspace.md,
 * "Scripts and functions").
 */
import type { ByteString } from '../../../base/bytes.ts'
import { META_PARTITION } from '../../../base/machine.ts'
import { readU32, readU64, scriptKey, u32Bytes, u64Bytes } from '../record-keys.ts'
import { OK, type Reply } from '../reply.ts'
import type { KvTransaction } from '../transaction.ts'

const SCRIPTS_MAX = 10_000
const CACHE_BYTES_MAX = 64 * 1024 * 1024
const EVICTED_AT_ONCE = 64

const TOTALS_KEY = scriptKey('n', '')
/**
 * The key of a small record that marks a script as cached. It is separate from the source, so that the existence check
 * before each call finds it in memory.
 */
export const markerKey = (sha: ByteString): ByteString => scriptKey('s', sha)
const sourceKey = (sha: ByteString): ByteString => scriptKey('c', sha)
const queueKey = (position: number): ByteString => scriptKey('q', u64Bytes(position))

/** The eviction queue occupies the positions from `first` up to, but not including, `next`. */
type Totals = { first: number; next: number; bytes: number }

export function hasScript(transaction: KvTransaction, sha: ByteString): boolean | undefined {
  const marker = transaction.get(markerKey(sha))
  return marker === undefined ? undefined : marker !== null
}

export function scriptSource(transaction: KvTransaction, sha: ByteString): ByteString | null | undefined {
  return transaction.get(sourceKey(sha))
}

export function putScript(
  transaction: KvTransaction,
  sha: ByteString,
  source: ByteString,
): Reply | undefined {
  const isStored = hasScript(transaction, sha)
  if (isStored === true) return OK
  const totals = readTotals(transaction)
  if (isStored === undefined || totals === undefined) return undefined
  const isFull = totals.next - totals.first >= SCRIPTS_MAX || totals.bytes + source.length > CACHE_BYTES_MAX
  if (isFull && !evict(transaction, totals, EVICTED_AT_ONCE)) return undefined
  transaction.write(META_PARTITION, markerKey(sha), '', null)
  transaction.write(META_PARTITION, sourceKey(sha), source, null)
  transaction.write(META_PARTITION, queueKey(totals.next), u32Bytes(source.length) + sha, null)
  const after = [totals.first, totals.next + 1, totals.bytes + source.length]
  transaction.write(META_PARTITION, TOTALS_KEY, after.map(u64Bytes).join(''))
  return OK
}

export function flushScripts(transaction: KvTransaction): Reply | undefined {
  const totals = readTotals(transaction)
  if (totals === undefined || !evict(transaction, totals, SCRIPTS_MAX)) return undefined
  transaction.write(META_PARTITION, TOTALS_KEY, null)
  return OK
}

function readTotals(transaction: KvTransaction): Totals | undefined {
  const stored = transaction.get(TOTALS_KEY)
  if (stored === undefined) return undefined
  if (stored === null) return { first: 0, next: 0, bytes: 0 }
  return { first: readU64(stored, 0), next: readU64(stored, 8), bytes: readU64(stored, 16) }
}

/** Deletes the oldest scripts and updates `totals`. False if the queue is not in memory. */
function evict(transaction: KvTransaction, totals: Totals, limit: number): boolean {
  if (totals.first === totals.next) return true
  const oldest = transaction.whole({ from: queueKey(totals.first), to: queueKey(totals.next), limit })
  for (const { key, value } of oldest ?? []) {
    transaction.write(META_PARTITION, key, null, value)
    transaction.write(META_PARTITION, markerKey(value.slice(4)), null, '')
    transaction.write(META_PARTITION, sourceKey(value.slice(4)), null)
    totals.first += 1
    totals.bytes -= readU32(value, 0)
  }
  return oldest !== undefined
}
