/** Lists keys in pages of a bounded size and cost. Unlike SCAN, it omits the keys that the caller may not read. */
import type { ByteString } from '../../base/bytes.ts'
import { countJobs, parseStats, type QueueCounts } from '../../state/keys/types/queue/queue-stats.ts'
import { checkOptions, invalidArgument } from '../arguments.ts'
import { HoldfastError } from '../holdfast-error.ts'
import { checkLimit, checkStrings, type ReadCommand } from './read-command.ts'

/** The command that returns the size of a key, for each type. */
const SIZE_COMMANDS = {
  string: 'strlen',
  hash: 'hlen',
  list: 'llen',
  set: 'scard',
  zset: 'zcard',
  stream: 'xlen',
  queue: 'holdfast.qstats',
} as const

export type KeyType = keyof typeof SIZE_COMMANDS

export type KeyInfo = {
  readonly key: ByteString
  readonly type: KeyType
  /** The length in bytes for a string, and the number of elements for any other type. */
  readonly size: number
  /** Null: the key does not expire. */
  readonly ttlMs: number | null
  /** Only for a queue. */
  readonly jobs?: QueueCounts
}

export type KeysQuery = {
  readonly pattern?: ByteString | undefined
  readonly type?: string | undefined
  readonly cursor?: string | undefined
  readonly limit: number
}

/** A page can be short, or empty, before the end. `cursor` is null at the end. */
export type KeysPage = {
  readonly keys: readonly KeyInfo[]
  readonly cursor: string | null
  /** On the first page: the key whose name is the text of the pattern, if the query does not select it. */
  readonly namesake?: KeyInfo
}

/** The maximum COUNT of one SCAN, which limits the number of records that it examines. */
const SCAN_COUNT_MAX = 5_000
/** The maximum number of SCAN calls per page, which bounds the work when few keys match. */
const SCANS_PER_PAGE = 24

export async function listKeys(
  read: ReadCommand,
  mayRead: (key: ByteString) => boolean,
  query: KeysQuery,
): Promise<KeysPage> {
  checkOptions('browse.keys', query, ['pattern', 'type', 'cursor', 'limit'])
  const { pattern = '*', type, limit } = query
  checkStrings({ pattern, type, cursor: query.cursor })
  checkLimit(limit)
  if (type !== undefined && !Object.hasOwn(SIZE_COMMANDS, type))
    throw invalidArgument(`the type must be one of ${Object.keys(SIZE_COMMANDS).join(', ')}`)
  const { names, cursor } = /[*?[\\]/.test(pattern)
    ? await scanNames(read, mayRead, { ...query, pattern })
    : { names: [pattern].filter(mayRead), cursor: null }
  const found = await Promise.all(names.sort().map((name) => describeKey(read, name)))
  const isWanted = (info: KeyInfo | null): info is KeyInfo =>
    info !== null && (type ?? info.type) === info.type
  const keys = found.filter(isWanted)
  // As a pattern, a name with a backslash or a bracket usually does not match itself.
  const matchesItself = !/[[\\]/.test(pattern)
  const mayBeOmitted = (type !== undefined || !matchesItself) && keys.every(({ key }) => key !== pattern)
  const namesake =
    mayBeOmitted && query.cursor === undefined && mayRead(pattern) ? await describeKey(read, pattern) : null
  return namesake === null || (matchesItself && namesake.type === type)
    ? { keys, cursor }
    : { keys, cursor, namesake }
}

/**
 * Scans for matching key names. A cursor is a stateless position, so a SCAN that returns too many keys is repeated with a
 * lower COUNT.
 */
async function scanNames(
  read: ReadCommand,
  mayRead: (key: ByteString) => boolean,
  { pattern, type, cursor = '0', limit }: KeysQuery & { readonly pattern: ByteString },
): Promise<{ readonly names: ByteString[]; readonly cursor: string | null }> {
  const filters = ['match', pattern, ...(type === undefined ? [] : ['type', type])]
  const names: ByteString[] = []
  let [position, count] = [cursor, Math.min(limit, SCAN_COUNT_MAX)]
  for (let scans = 0; scans < SCANS_PER_PAGE && names.length < limit; scans++) {
    const [next, batch] = await read<[string, ByteString[]]>('scan', position, ...filters, 'count', count)
    const matches = batch.filter(mayRead)
    // Accept an oversized result at a COUNT of 1: keys with equal hashes share a cursor position, so SCAN always returns them
    // together.
    const fits = names.length + matches.length <= limit || count === 1
    if (fits) {
      names.push(...matches)
      if (next === '0') return { names, cursor: null }
      position = next
    }
    const estimate = matches.length === 0 ? count * 4 : (count * (limit - names.length)) / matches.length
    count = Math.max(1, Math.min(SCAN_COUNT_MAX, Math.floor(fits ? estimate : Math.min(estimate, count / 2))))
  }
  return { names, cursor: position }
}

/** Null if the key does not exist, or is deleted or replaced between the commands. */
export async function describeKey(read: ReadCommand, key: ByteString): Promise<KeyInfo | null> {
  const type = await read<KeyType | 'none'>('type', key)
  if (type === 'none') return null
  try {
    const [size, ttl] = await Promise.all([
      read<string | string[]>(SIZE_COMMANDS[type], key),
      read('pttl', key),
    ])
    if (ttl === '-2') return null
    const ttlMs = ttl === '-1' ? null : Number(ttl)
    if (typeof size === 'string') return { key, type, size: Number(size), ttlMs }
    const jobs = parseStats(size)
    return { key, type, size: countJobs(jobs), ttlMs, jobs }
  } catch (error) {
    if (error instanceof HoldfastError && error.code === 'WRONGTYPE') return null
    throw error
  }
}
