/** Ranges over member records, which are ordered by the hash of their field: scans and random samples. */
import type { ByteString } from '../../../../base/bytes.ts'
import type { KeyRange, KeyValue } from '../../../../base/machine.ts'
import { INVALID_CURSOR } from '../../errors.ts'
import { matchesGlob } from '../../keyspace/glob.ts'
import { parseCursor, parseScanOptions, readPositions } from '../../keyspace/scan.ts'
import { memberExpireMs, memberValue } from '../../record.ts'
import { MEMBER_POSITION_END, readU32, u32Bytes } from '../../record-keys.ts'
import type { Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { fail, loaded } from './control-flow.ts'

export type Member = readonly [field: ByteString, value: ByteString]

/** The range of member records whose keys are `prefix hash:u32 field` and sort before `end`. */
export type MemberIndex = { readonly prefix: ByteString; readonly end: ByteString; readonly slot: number }

type Scannable = {
  readonly count: number
  /** Null if the members are inline. */
  readonly index: MemberIndex | null
  entries(): readonly Member[]
}

export function indexRange({ prefix, end, slot }: MemberIndex, position: number, limit: number): KeyRange {
  return { from: prefix + u32Bytes(position), to: end, limit, partition: slot }
}

export function memberOf({ prefix }: MemberIndex, { key, value }: KeyValue): Member {
  return [key.slice(prefix.length + 4), memberValue(value)]
}

export function isLive(transaction: KvTransaction, member: ByteString): boolean {
  return !transaction.isPast(memberExpireMs(member))
}

export function liveMembers(
  transaction: KvTransaction,
  index: MemberIndex,
  records: readonly KeyValue[],
): Member[] {
  return records.filter(({ value }) => isLive(transaction, value)).map((record) => memberOf(index, record))
}

/** HSCAN, SSCAN and ZSCAN. An inline aggregate is returned whole, as in Redis. */
export function scanMembers(
  transaction: KvTransaction,
  args: readonly ByteString[],
  open: () => Scannable,
  itemsOf: (member: Member) => readonly ByteString[],
): Reply {
  const cursor = parseCursor(args[2] as ByteString) ?? fail(INVALID_CURSOR)
  const collection = open()
  if (collection.count === 0) return ['0', []]
  const options = parseScanOptions(args, 3, args[0] === 'hscan' ? 'fields' : 'members')
  if ('kind' in options) return options
  const { pattern, withValues, count } = options
  const reply = (next: number, members: readonly Member[]): Reply => [
    String(next),
    members
      .filter(([field]) => pattern === null || matchesGlob(pattern, field))
      .flatMap((member) => (withValues ? itemsOf(member) : [member[0]])),
  ]
  const { index } = collection
  if (index === null) return reply(0, collection.entries())
  if (cursor >= MEMBER_POSITION_END) return ['0', []]
  const positionOf = (key: ByteString): number => readU32(key, index.prefix.length)
  const page = loaded(
    readPositions(transaction, count, positionOf, (limit) => indexRange(index, cursor, limit)),
  )
  return reply(page.next ?? 0, liveMembers(transaction, index, page.records))
}

/** The live members among `count` consecutive records from a position on, wrapping around. The index must have that many records. */
export function readWindow(
  transaction: KvTransaction,
  index: MemberIndex,
  position: number,
  count: number,
): Member[] {
  const after = loaded(transaction.range(indexRange(index, position, count)))
  const wrapped =
    after.length < count ? loaded(transaction.range(indexRange(index, 0, count - after.length))) : []
  return liveMembers(transaction, index, [...after, ...wrapped])
}
