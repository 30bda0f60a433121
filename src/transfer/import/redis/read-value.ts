/**
 * Reads a value of any core type in pages, with commands that Redis, Valkey, Kvrocks and Holdfast share. DUMP would
 * tie the import to RDB versions, and would load a large key whole.
 */
import type { ByteString } from '../../../base/bytes.ts'
import { pairsOf, type RespValue, type ServerConnection } from './server-connection.ts'

/**
 * `commands` recreate the page on the target. `facts` are its elements in a server-independent form, for the
 * order-independent digest.
 */
export type Page = {
  readonly commands: readonly (readonly ByteString[])[]
  readonly facts: readonly unknown[]
}

/** `loses` is called to report a part of the value that cannot be copied. */
export type Reading = {
  readonly server: ServerConnection
  readonly key: ByteString
  /** The key that the commands write. */
  readonly destination: ByteString
  readonly pageItems: number
  loses(what: string): void
}

export type ValueType = {
  /** The Redis command that returns the number of items, or the number of bytes for a string. */
  readonly sizeCommand: string
  readonly read: (reading: Reading) => AsyncIterable<Page>
}

async function* readString({ server, key, destination }: Reading): AsyncIterable<Page> {
  const value = await server.call<ByteString | null>('GET', key)
  if (value !== null) yield { commands: [['SET', destination, value]], facts: [value] }
}

async function* readList({ server, key, destination, pageItems }: Reading): AsyncIterable<Page> {
  for (let start = 0; ; start += pageItems) {
    const items = await server.call<ByteString[]>('LRANGE', key, String(start), String(start + pageItems - 1))
    if (items.length > 0) yield { commands: [['RPUSH', destination, ...items]], facts: [[start, items]] }
    if (items.length < pageItems) return
  }
}

async function* scan({ server, key, pageItems }: Reading, command: string): AsyncIterable<ByteString[]> {
  let cursor = '0'
  do {
    const [next, items] = await server.call<[ByteString, ByteString[]]>(
      command,
      key,
      cursor,
      'COUNT',
      String(pageItems),
    )
    // Split the reply, because Redis returns a compactly encoded value in one reply regardless of COUNT.
    for (let at = 0; at < items.length; at += 4 * pageItems) yield items.slice(at, at + 4 * pageItems)
    cursor = next
  } while (cursor !== '0')
}

async function* readSet(reading: Reading): AsyncIterable<Page> {
  for await (const members of scan(reading, 'SSCAN'))
    yield { commands: [['SADD', reading.destination, ...members]], facts: members }
}

async function* readHash(reading: Reading): AsyncIterable<Page> {
  for await (const items of scan(reading, 'HSCAN'))
    yield { commands: [['HSET', reading.destination, ...items]], facts: pairsOf(items) }
}

/** For Redis 7.4 and later. */
export async function* readExpiringHash(reading: Reading): AsyncIterable<Page> {
  const { server, key, destination } = reading
  for await (const items of scan(reading, 'HSCAN')) {
    const pairs = pairsOf(items)
    const ask = ['HPEXPIRETIME', key, 'FIELDS', String(pairs.length), ...pairs.map(([field]) => field)]
    const times = await server.call<ByteString[]>(...ask)
    // -1: no expiry. -2: the field has expired since the scan.
    const fields = pairs
      .map(([field, value], at) => [field, value, times[at] ?? '-1'] as const)
      .filter(([, , time]) => time !== '-2')
    if (fields.length === 0) continue
    const expiries = fields
      .filter(([, , time]) => time !== '-1')
      .map(([field, , time]) => ['HPEXPIREAT', destination, time, 'FIELDS', '1', field])
    yield {
      commands: [['HSET', destination, ...fields.flatMap(([field, value]) => [field, value])], ...expiries],
      facts: fields,
    }
  }
}

async function* readSortedSet(reading: Reading): AsyncIterable<Page> {
  for await (const items of scan(reading, 'ZSCAN')) {
    const pairs = pairsOf(items)
    yield {
      commands: [['ZADD', reading.destination, ...pairs.flatMap(([member, score]) => [score, member])]],
      // Normalize the scores, because servers print the same double with different numbers of digits.
      facts: pairs.map(([member, score]) => [member, String(Number(score.replace('inf', 'Infinity')))]),
    }
  }
}

type Fields = ReadonlyMap<RespValue, RespValue>

const fieldsOf = (reply: RespValue): Fields => new Map(pairsOf(reply as RespValue[]))

/** An option and its value, if this server reports the field. */
function option(name: string, value: RespValue | undefined): ByteString[] {
  return typeof value === 'string' && value !== '-1' ? [name, value] : []
}

async function* readStream(reading: Reading): AsyncIterable<Page> {
  const { server, key, destination, pageItems } = reading
  // Create the stream through a temporary group, because a stream can exist without entries or groups.
  yield {
    commands: [
      ['XGROUP', 'CREATE', destination, 'import', '0', 'MKSTREAM'],
      ['XGROUP', 'DESTROY', destination, 'import'],
    ],
    facts: [],
  }
  for (let start: ByteString | null = '-'; start !== null;) {
    const entries: [ByteString, ByteString[]][] = await server.call(
      'XRANGE',
      key,
      start,
      '+',
      'COUNT',
      String(pageItems),
    )
    yield { commands: entries.map(([id, fields]) => ['XADD', destination, id, ...fields]), facts: entries }
    start = entries.length < pageItems ? null : `(${entries.at(-1)?.[0]}`
  }
  const info = fieldsOf(await server.call('XINFO', 'STREAM', key))
  const lastId = info.get('last-generated-id') as ByteString
  const history = [
    ...option('ENTRIESADDED', info.get('entries-added')),
    ...option('MAXDELETEDID', info.get('max-deleted-entry-id')),
  ]
  yield { commands: [['XSETID', destination, lastId, ...history]], facts: [lastId] }
  for (const group of await server.call<RespValue[]>('XINFO', 'GROUPS', key))
    yield* readGroup(reading, fieldsOf(group))
}

async function* readGroup(reading: Reading, info: Fields): AsyncIterable<Page> {
  const { server, key, destination, pageItems } = reading
  const [group, lastId] = [info.get('name') as ByteString, info.get('last-delivered-id') as ByteString]
  const consumers = await server.call<RespValue[]>('XINFO', 'CONSUMERS', key, group)
  const names = consumers.map((consumer) => fieldsOf(consumer).get('name') as ByteString)
  yield {
    commands: [
      ['XGROUP', 'CREATE', destination, group, lastId, ...option('ENTRIESREAD', info.get('entries-read'))],
      ...names.map((name) => ['XGROUP', 'CREATECONSUMER', destination, group, name]),
    ],
    facts: [[group, lastId, names.toSorted()]],
  }
  type Pending = [id: ByteString, consumer: ByteString, idleMs: ByteString, deliveries: ByteString]
  for (let start: ByteString | null = '-'; start !== null;) {
    const page: Pending[] = await server.call('XPENDING', key, group, start, '+', String(pageItems))
    const found = await Promise.all(page.map(([id]) => server.call<RespValue[]>('XRANGE', key, id, id)))
    const pending = page.filter((_, at) => found[at]?.length === 1)
    if (pending.length < page.length) reading.loses('its pending entries whose messages were deleted')
    yield {
      commands: pending.map(([id, consumer, idleMs, deliveries]) =>
        ['XCLAIM', destination, group, consumer, '0', id].concat(
          'IDLE',
          idleMs,
          'RETRYCOUNT',
          deliveries,
          'FORCE',
          'JUSTID',
        ),
      ),
      facts: pending.map(([id, consumer, , deliveries]) => [group, id, consumer, deliveries]),
    }
    start = page.length < pageItems ? null : `(${page.at(-1)?.[0]}`
  }
}

/** The supported value types, keyed by the reply of TYPE. */
export const VALUE_TYPES: ReadonlyMap<string, ValueType> = new Map([
  ['string', { sizeCommand: 'STRLEN', read: readString }],
  ['list', { sizeCommand: 'LLEN', read: readList }],
  ['set', { sizeCommand: 'SCARD', read: readSet }],
  ['hash', { sizeCommand: 'HLEN', read: readHash }],
  ['zset', { sizeCommand: 'ZCARD', read: readSortedSet }],
  ['stream', { sizeCommand: 'XLEN', read: readStream }],
])
