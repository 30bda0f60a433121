/**
 * Reads the DUMP payloads of Redis 6.2 to 8 and of Valkey. The bytes come from clients, so malformed input returns null and
 * never throws.
 */
import { Buffer } from 'node:buffer'
import { MalformedBytes } from '../../../base/byte-reader.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { parseInteger } from '../numbers/integers.ts'
import { parseUnbounded } from '../types/aggregate/doubles.ts'
import { Crc64 } from './crc64.ts'
import { RDB_VERSION, RdbType } from './dump-writer.ts'
import { readListpack } from './listpack.ts'
import { collect, mapAll, type Pausing, visitAll, withoutPauses } from './pauses.ts'
import { DUMP_ELEMENTS_MAX, type DumpLimit, malformed, RdbInput } from './rdb-input.ts'
import { type DumpedStream, readStream } from './stream-reader.ts'
import { readIntegerSet, readZiplist } from './ziplist.ts'

type DumpedDictionary = {
  readonly kind: 'hash' | 'set'
  readonly members: ReadonlyMap<ByteString, ByteString>
  /** The expiry times of the hash fields that have one. */
  readonly expiries?: ReadonlyMap<ByteString, number> | undefined
}

export type DumpedValue =
  | { readonly kind: 'string'; readonly value: ByteString }
  | DumpedDictionary
  | { readonly kind: 'list'; readonly elements: readonly ByteString[] }
  | { readonly kind: 'sortedSet'; readonly scores: ReadonlyMap<ByteString, number> }
  | DumpedStream

const FOOTER_BYTES = 10
const REDIS_RDB_VERSION_MAX = 14
const VALKEY_RDB_VERSION = 80
/** Redis 7.4 and Valkey 9 use these types only for hashes with field expiries. */
const FIELD_EXPIRY_TYPES: readonly number[] = [22, 23, 24, 25]
/** The latest field expiry that Redis can store. */
const FIELD_EXPIRE_MS_MAX = 2 ** 48 - 1
/** V8 throws when a `Map` grows beyond this. */
const MAP_SIZE_MAX = 2 ** 24
const CHECKSUM_BYTES_PER_PAUSE = 512 * 1024
const PLAIN_NODE = 1
const PACKED_NODE = 2
const TEXT_SCORES: Readonly<Record<number, string>> = { 253: 'nan', 254: 'inf', 255: '-inf' }

/** Checks the payload's version and checksum. Cluster versions 1 and 2 accept nothing newer than Redis 7.0. */
export function* checkIntact(payload: ByteString, acceptsNewer: boolean = true): Pausing<boolean> {
  const at = payload.length - FOOTER_BYTES
  if (at < 0) return false
  const version = payload.charCodeAt(at) | (payload.charCodeAt(at + 1) << 8)
  const isKnown = acceptsNewer
    ? version <= REDIS_RDB_VERSION_MAX || version === VALKEY_RDB_VERSION
    : version <= RDB_VERSION
  if (!isKnown) return false
  const sum = new Crc64()
  for (let from = 0; from < at + 2; from += CHECKSUM_BYTES_PER_PAUSE) {
    sum.add(payload.slice(from, Math.min(at + 2, from + CHECKSUM_BYTES_PER_PAUSE)))
    yield null
  }
  return sum.digest === payload.slice(at + 2)
}

export function isIntact(payload: ByteString, acceptsNewer: boolean = true): boolean {
  return withoutPauses(checkIntact(payload, acceptsNewer))
}

/** Whether the payload holds a string or a hash, the only types that cluster versions 1 and 2 accept. */
export function isStringOrHash(payload: ByteString): boolean {
  const type = payload.charCodeAt(0)
  return type === RdbType.string || type === RdbType.hash || type === RdbType.hashListpack
}

export function isExpiringHash(payload: ByteString): boolean {
  return FIELD_EXPIRY_TYPES.includes(payload.charCodeAt(0))
}

/** Removes the hash fields that have expired at `timeMs`. Returns null if no field remains. */
export function* withoutExpiredFields(value: DumpedValue, timeMs: number): Pausing<DumpedValue | null> {
  if (value.kind !== 'hash' || value.expiries === undefined) return value
  const { expiries } = value
  const members = new Map<ByteString, ByteString>()
  yield* visitAll(value.members, ([field, text]) => {
    if ((expiries.get(field) ?? Number.POSITIVE_INFINITY) > timeMs) members.set(field, text)
  })
  return members.size === 0 ? null : { ...value, members }
}

/**
 * Decodes a payload that has passed `checkIntact`. Returns null for an unknown type or malformed data. Returns `tooLong` if
 * a compressed string would exceed `stringBytesMax` or the expanded value would exceed the write limit, `tooMany` if the
 * value has more than `elementsMax` elements, and `tooSimilar` if it exceeds the `SIMILAR_NAMES` limit.
 */
export function* decodeDump(
  payload: ByteString,
  stringBytesMax: number,
  elementsMax: number = DUMP_ELEMENTS_MAX,
  memoryBytesMax?: number,
): Pausing<DumpedValue | DumpLimit | null> {
  const input = new RdbInput(payload.slice(0, -FOOTER_BYTES), stringBytesMax, elementsMax, memoryBytesMax)
  try {
    const type = input.byte()
    const value: DumpedValue =
      type === RdbType.string
        ? { kind: 'string', value: input.string() }
        : yield* (READERS[type] ?? malformed)(input)
    return input.isAtEnd ? value : null
  } catch (error) {
    if (!(error instanceof MalformedBytes)) throw error
    return input.exceeded
  }
}

export function readDump(...args: Parameters<typeof decodeDump>): DumpedValue | DumpLimit | null {
  return withoutPauses(decodeDump(...args))
}

const READERS: Readonly<Record<number, (input: RdbInput) => Pausing<DumpedValue>>> = {
  [RdbType.list]: (input) => list(strings(input)),
  [RdbType.listZiplist]: (input) => list(joinNodes(input, 1, () => readZiplist(input.string()))),
  [RdbType.listZiplists]: (input) =>
    list(joinNodes(input, input.length(), () => readZiplist(input.string()))),
  [RdbType.listListpacks]: (input) => list(joinNodes(input, input.length(), () => listNode(input))),
  [RdbType.set]: (input) => set(input, strings(input)),
  [RdbType.integerSet]: (input) => set(input, input.counted(readIntegerSet(input.string()))),
  [RdbType.setListpack]: (input) => set(input, listpack(input)),
  *[RdbType.hash](input) {
    return yield* hash(input, yield* collect(input.each(() => [input.string(), input.string()] as const)))
  },
  [RdbType.hashZiplist]: (input) => hash(input, pairs(ziplist(input))),
  [RdbType.hashListpack]: (input) => hash(input, pairs(listpack(input))),
  [RdbType.expiringHash]: (input) => expiringHash(input, expiringFields(input)),
  [RdbType.expiringHashListpack]: (input) => expiringHash(input, packedExpiringFields(input)),
  [RdbType.sortedSet]: (input) =>
    sortedSet(
      input,
      input.each(() => [input.string(), binaryScore(input)]),
    ),
  [RdbType.sortedSetText]: (input) =>
    sortedSet(
      input,
      input.each(() => [input.string(), textScore(input)]),
    ),
  [RdbType.sortedSetZiplist]: (input) => packedSortedSet(input, ziplist(input)),
  [RdbType.sortedSetListpack]: (input) => packedSortedSet(input, listpack(input)),
  [RdbType.stream1]: (input) => readStream(input, 1),
  [RdbType.stream2]: (input) => readStream(input, 2),
  [RdbType.stream3]: (input) => readStream(input, 3),
}

type Pair<Value> = readonly [ByteString, Value]

function listpack(input: RdbInput): Iterable<ByteString> {
  return input.counted(readListpack(input.string()))
}

function ziplist(input: RdbInput): Iterable<ByteString> {
  return input.counted(readZiplist(input.string()))
}

function strings(input: RdbInput): Iterable<ByteString> {
  return input.each(() => input.string())
}

/** An empty node counts as one element. */
function* joinNodes(
  input: RdbInput,
  count: number,
  readNode: () => Iterable<ByteString>,
): Generator<ByteString, void> {
  for (let node = 0; node < count; node++) {
    let isEmpty = true
    for (const element of readNode()) {
      input.countElements(1)
      isEmpty = false
      yield element
    }
    if (isEmpty) input.countElements(1)
  }
}

function listNode(input: RdbInput): Iterable<ByteString> {
  const container = input.length()
  if (container === PLAIN_NODE) return [input.string()]
  return container === PACKED_NODE ? readListpack(input.string()) : malformed()
}

function binaryScore(input: RdbInput): number {
  return Buffer.from(input.take(8), 'latin1').readDoubleLE()
}

function textScore(input: RdbInput): number {
  const length = input.byte()
  return parseUnbounded(TEXT_SCORES[length] ?? input.take(length)) ?? malformed()
}

function* pairs(items: Iterable<ByteString>): Generator<Pair<ByteString>, void, undefined> {
  let first: ByteString | null = null
  for (const item of items) {
    if (first !== null) yield [first, item]
    first = first === null ? item : null
  }
  if (first !== null) malformed()
}

/** Stops at the first duplicate, so that a compressed run of equal members is not expanded. */
function* uniqueMap<Value>(
  input: RdbInput,
  entries: Iterable<Pair<Value>>,
): Pausing<ReadonlyMap<ByteString, Value>> {
  const map = new Map<ByteString, Value>()
  yield* visitAll(entries, ([key, value]) => {
    const { size } = map
    if (size === MAP_SIZE_MAX || map.set(input.countName(key), value).size === size) malformed()
  })
  return map.size > 0 ? map : malformed()
}

function* list(items: Iterable<ByteString>): Pausing<DumpedValue> {
  const elements = yield* collect(items)
  return elements.length > 0 ? { kind: 'list', elements } : malformed()
}

function* set(input: RdbInput, members: Iterable<ByteString>): Pausing<DumpedValue> {
  const entries = yield* mapAll(members, (member) => [member, ''] as const)
  return { kind: 'set', members: yield* uniqueMap(input, entries) }
}

function* hash(input: RdbInput, entries: Iterable<Pair<ByteString>>): Pausing<DumpedValue> {
  return { kind: 'hash', members: yield* uniqueMap(input, entries) }
}

/** An expiry of 0 means none. */
type ExpiringField = readonly [field: ByteString, value: ByteString, expireMs: number]

function expiringFields(input: RdbInput): Iterable<ExpiringField> {
  const baseMs = Number(input.signed(8))
  return input.each(() => {
    const offset = Number(Buffer.from(input.wideLength(), 'latin1').readBigUInt64BE())
    return [input.string(), input.string(), offset === 0 ? 0 : baseMs + offset - 1]
  })
}

function* packedExpiringFields(input: RdbInput): Generator<ExpiringField, void> {
  // Skip the earliest expiry time, which is redundant: each field stores its own.
  input.take(8)
  const items: ByteString[] = []
  for (const item of listpack(input)) {
    if (items.push(item) < 3) continue
    const [field, value] = items.splice(0) as [ByteString, ByteString]
    yield [field, value, Number(parseInteger(item) ?? malformed())]
  }
  if (items.length > 0) malformed()
}

function* expiringHash(input: RdbInput, fields: Iterable<ExpiringField>): Pausing<DumpedValue> {
  const expiries = new Map<ByteString, number>()
  const all = yield* collect(fields)
  const members = yield* uniqueMap(input, yield* mapAll(all, ([field, value]) => [field, value] as const))
  yield* visitAll(all, ([field, , expireMs]) => {
    if (expireMs < 0 || expireMs > FIELD_EXPIRE_MS_MAX) malformed()
    if (expireMs > 0) expiries.set(field, expireMs)
  })
  return { kind: 'hash', members, expiries }
}

function* sortedSet(input: RdbInput, items: Iterable<Pair<number>>): Pausing<DumpedValue> {
  const entries = yield* collect(items)
  yield* visitAll(entries, ([, score]) => Number.isNaN(score) && malformed())
  return { kind: 'sortedSet', scores: yield* uniqueMap(input, entries) }
}

function* packedSortedSet(input: RdbInput, items: Iterable<ByteString>): Pausing<DumpedValue> {
  const parse = ([member, score]: Pair<ByteString>): Pair<number> => [
    member,
    parseUnbounded(score) ?? malformed(),
  ]
  return yield* sortedSet(input, yield* mapAll(pairs(items), parse))
}
