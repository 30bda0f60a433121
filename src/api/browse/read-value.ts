/** Reads one page of the value of a key of any type. */
import { isUtf8 } from 'node:buffer'
import { type ByteString, bytesToBuffer } from '../../base/bytes.ts'
import { checkOptions, invalidArgument } from '../arguments.ts'
import { HoldfastError } from '../holdfast-error.ts'
import { describeKey, type KeyInfo, type KeyType } from './list-keys.ts'
import { checkLimit, checkStrings, type ReadCommand } from './read-command.ts'
import { type JobsQuery, readJobs } from './read-jobs.ts'

/** `state` applies only to a queue. */
export type ValueQuery = JobsQuery

type Entries = {
  /** One value for each of `VALUE_COLUMNS`; a stream entry has its ID and then all its fields and values. */
  readonly entries: readonly (readonly ByteString[])[]
  /** Null on the last page. */
  readonly cursor: string | null
}

export type ValuePage = KeyInfo & Entries

export const VALUE_COLUMNS: Readonly<Record<KeyType, readonly string[]>> = {
  string: ['Value'],
  hash: ['Field', 'Value'],
  list: ['Index', 'Value'],
  set: ['Member'],
  zset: ['Member', 'Score'],
  stream: ['ID', 'Fields'],
  queue: ['ID', 'State', 'Attempt', 'Run at', 'Error', 'Data'],
}

/** A page of a string has this many bytes for each item of the limit. */
const STRING_BYTES_PER_ITEM = 1_024

export async function readValue(read: ReadCommand, key: ByteString, query: ValueQuery): Promise<ValuePage> {
  checkOptions('browse.value', query, ['cursor', 'limit', 'state'])
  checkStrings({ key, cursor: query.cursor })
  checkLimit(query.limit)
  const info = await describeKey(read, key)
  if (info === null) throw new HoldfastError({ code: 'keyNotFound', message: 'the key does not exist' })
  return {
    ...info,
    ...(await (info.type === 'queue' ? readJobs(read, key, query) : readEntries(read, info, query))),
  }
}

async function readEntries(
  read: ReadCommand,
  info: KeyInfo,
  { cursor, limit }: ValueQuery,
): Promise<Entries> {
  const { key, type, size } = info
  if (type === 'stream') return readStream(read, key, cursor ?? '-', limit)
  if (cursor !== undefined && !/^\d{1,20}$/.test(cursor)) throw invalidArgument('the cursor is not valid')
  if (type === 'hash' || type === 'set') {
    const command = type === 'hash' ? 'hscan' : 'sscan'
    const [next, items] = await read<[string, ByteString[]]>(command, key, cursor ?? 0, 'count', limit)
    const entries = type === 'hash' ? pairsOf(items) : items.map((member) => [member])
    entries.sort(([left = ''], [right = '']) => (left < right ? -1 : 1))
    return { entries, cursor: next === '0' ? null : next }
  }
  const start = Number(cursor ?? 0)
  const cursorAt = (end: number): string | null => (end > start && end < size ? String(end) : null)
  if (type === 'string') {
    const bytes = await read('getrange', key, start, start + limit * STRING_BYTES_PER_ITEM - 1)
    const part = start + bytes.length < size ? withoutSplitCharacter(bytes) : bytes
    return { entries: [[part]], cursor: cursorAt(start + part.length) }
  }
  const range = [key, start, start + limit - 1]
  const entries =
    type === 'list'
      ? (await read<ByteString[]>('lrange', ...range)).map((value, at) => [String(start + at), value])
      : pairsOf(await read<ByteString[]>('zrange', ...range, 'withscores'))
  return { entries, cursor: cursorAt(start + entries.length) }
}

async function readStream(read: ReadCommand, key: ByteString, from: string, limit: number): Promise<Entries> {
  const found = await read<[string, ByteString[]][]>('xrange', key, from, '+', 'count', limit + 1)
  return {
    entries: found.slice(0, limit).map(([id, fields]) => [id, ...fields]),
    cursor: found[limit]?.[0] ?? null,
  }
}

/** Drops an incomplete UTF-8 character from the end of a page. The next page begins with it, so both pages are valid text. */
function withoutSplitCharacter(bytes: ByteString): ByteString {
  const buffer = bytesToBuffer(bytes)
  const dropped = [0, 1, 2, 3].find((count) => isUtf8(buffer.subarray(0, buffer.length - count))) ?? 0
  return bytes.slice(0, bytes.length - dropped)
}

export function pairsOf(items: readonly ByteString[]): [ByteString, ByteString][] {
  return Array.from({ length: items.length / 2 }, (_, at) => [items[2 * at] ?? '', items[2 * at + 1] ?? ''])
}
