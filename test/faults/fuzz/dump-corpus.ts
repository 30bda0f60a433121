/** Valid RDB values in every encoding that RESTORE reads. Holdfast writes only the plain ones, so the rest are encoded here. */
import { Buffer } from 'node:buffer'
import type { SimRandom } from '../../../sim/world/random.ts'
import type { ByteString } from '../../../src/base/bytes.ts'
import { crc64 } from '../../../src/state/keys/dump/crc64.ts'
import { RDB_VERSION, RdbType } from '../../../src/state/keys/dump/dump-writer.ts'
import { littleEndianBytes, writeListpack } from '../../../src/state/keys/dump/listpack.ts'
import { u32Bytes, u64Bytes } from '../../../src/state/keys/record-keys.ts'
import { type Mutator, NO_MUTATION, randomBytes, several } from './mutator.ts'

type Item = ByteString | bigint

export const RDB_DICTIONARY: readonly ByteString[] = [
  ...['\0', '\x01', '\x80', '\x81', '\xc0', '\xc2', '\xc3', '\xe0', '\xf0', '\xf4', '\xff'],
  ...['\x80\xff\xff\xff\xff', `\x81${'\xff'.repeat(8)}`, '\0\0\0\0\0\0\xf8\x7f', '\0\0\0\0\0\0\0\x80'],
]
const ITEMS: readonly Item[] = [
  0n,
  1n,
  2n,
  3n,
  -1n,
  2n ** 32n,
  2n ** 63n - 1n,
  '',
  'nan',
  'inf',
  '-0',
  '1e999',
]
const byte = String.fromCharCode

/** Appends the RDB version and a correct checksum. */
export function seal(body: ByteString): ByteString {
  const versioned = body + byte(RDB_VERSION, 0)
  return versioned + crc64(versioned)
}

export function rdbLength(length: number): ByteString {
  if (length < 0x40) return byte(length)
  if (length < 0x4000) return byte(0x40 | (length >>> 8), length & 0xff)
  return length < 2 ** 32 ? `\x80${u32Bytes(length)}` : `\x81${u64Bytes(length)}`
}

export function rdbString(bytes: ByteString): ByteString {
  return rdbLength(bytes.length) + bytes
}

export function rdbCompressed(bytes: ByteString, mutate: Mutator = NO_MUTATION): ByteString {
  const compressed = mutate.bytes(compressLzf(bytes))
  return `\xc3${rdbLength(compressed.length)}${rdbLength(bytes.length)}${compressed}`
}

/** Greedy, with one literal per control byte. */
function compressLzf(bytes: ByteString): ByteString {
  const lastSeen = new Map<ByteString, number>()
  let output = ''
  for (let at = 0; at < bytes.length;) {
    const prefix = bytes.slice(at, at + 3)
    const from = lastSeen.get(prefix) ?? Number.NEGATIVE_INFINITY
    lastSeen.set(prefix, at)
    const distance = at - from - 1
    let run = 0
    while (distance < 8_192 && run < 264 && at + run < bytes.length && bytes[from + run] === bytes[at + run])
      run++
    if (run < 3) output += `\0${bytes[at]}`
    else if (run < 9) output += byte(((run - 2) << 5) | (distance >>> 8), distance & 0xff)
    else output += byte(0xe0 | (distance >>> 8), run - 9, distance & 0xff)
    at += run < 3 ? 1 : run
  }
  return output
}

function writeZiplist(items: readonly Item[]): ByteString {
  let [body, previous] = ['', 0]
  for (const item of items) {
    const head = previous < 0xfe ? byte(previous) : `\xfe${littleEndianBytes(BigInt(previous), 4)}`
    const integer = (value: bigint): ByteString =>
      value >= 0n && value < 13n ? byte(0xf1 + Number(value)) : `\xe0${littleEndianBytes(value, 8)}`
    const entry = head + (typeof item === 'bigint' ? integer(item) : rdbString(item))
    body += entry
    previous = entry.length
  }
  const sizes = [body.length + 11, body.length + 10 - previous].map((size) =>
    littleEndianBytes(BigInt(size), 4),
  )
  return `${sizes.join('')}${littleEndianBytes(BigInt(items.length), 2)}${body}\xff`
}

/** Encodes one value. Exactly one layer is mutated; the layers around it get correct lengths. */
class ValueEncoder {
  readonly #random: SimRandom
  readonly #mutate: Mutator
  #isMutated = false

  constructor(random: SimRandom, mutate: Mutator) {
    this.#random = random
    this.#mutate = mutate
  }

  encode(type: number): ByteString {
    const body = byte(type) + this.#value(type)
    return this.#layer(1).bytes(body, RDB_DICTIONARY)
  }

  #layer(probability: number): Mutator {
    if (this.#isMutated || !this.#random.chance(probability)) return NO_MUTATION
    this.#isMutated = true
    return this.#mutate
  }

  #value(type: number): ByteString {
    const random = this.#random
    const members = several(random, 1, random.chance(0.03) ? 400 : 5, (at) => this.#member(at))
    const fields = members.flatMap((member, at) => [member, this.#member(at)])
    const scored = members.flatMap((member) => [member, random.pick([0n, -7n, '1.5', 'inf', '-1e-7'])])
    const counted = <One>(items: readonly One[], write: (item: One) => ByteString): ByteString =>
      rdbLength(items.length) + items.map(write).join('')
    const plain = (item: Item): ByteString => this.#string(item)
    const listpack = (items: readonly Item[]): ByteString => this.#packed(items, writeListpack)
    const ziplist = (items: readonly Item[]): ByteString => this.#packed(items, writeZiplist)
    const binaryScore = (): ByteString =>
      Buffer.from(Float64Array.of(random.between(-2, 2) / 2).buffer).latin1Slice()
    const expireMs = 4_000_000_000_000n
    const encoders: Readonly<Record<keyof typeof RdbType, () => ByteString>> = {
      string: () => plain(this.#member(0)),
      list: () => counted(members, plain),
      set: () => counted(members, plain),
      hash: () => rdbLength(members.length) + fields.map(plain).join(''),
      sortedSetText: () => counted(members, (one) => plain(one) + random.pick(['\x031.5', '\xfe', '\xff'])),
      sortedSet: () => counted(members, (one) => plain(one) + binaryScore()),
      integerSet: () => this.#integerSet(members.length),
      listZiplist: () => ziplist(members),
      listZiplists: () => counted([members, fields], ziplist),
      hashZiplist: () => ziplist(fields),
      sortedSetZiplist: () => ziplist(scored),
      listListpacks: () => `\x02\x02${listpack(members)}\x01${plain('plain node')}`,
      setListpack: () => listpack(members),
      hashListpack: () => listpack(fields),
      sortedSetListpack: () => listpack(scored),
      expiringHash: () =>
        littleEndianBytes(expireMs, 8) +
        counted(members, (one) => rdbLength(random.below(3)) + plain(one) + plain(one)),
      expiringHashListpack: () =>
        littleEndianBytes(expireMs, 8) +
        listpack(members.flatMap((one) => [one, one, random.pick([0n, expireMs])])),
      stream1: () => this.#stream(1),
      stream2: () => this.#stream(2),
      stream3: () => this.#stream(3),
    }
    const [name] = Object.entries(RdbType).find(([, code]) => code === type) as [keyof typeof RdbType, number]
    return encoders[name]()
  }

  /** Returns a random member that is distinct for each value of `at`. */
  #member(at: number): Item {
    const random = this.#random
    if (random.chance(0.3)) return BigInt(at) * random.pick([1n, -1_000n, 2n ** 40n])
    return `m${at}:${randomBytes(random, random.below(4)).repeat(random.pick([1, 1, 1, 30, 100]))}`
  }

  #string(item: Item): ByteString {
    if (typeof item === 'bigint') {
      const encoding = [8, 16, 32].findIndex((bits) => BigInt.asIntN(bits, item) === item)
      return encoding < 0
        ? rdbString(String(item))
        : byte(0xc0 + encoding) + littleEndianBytes(item, 1 << encoding)
    }
    return item.length > 20 && this.#random.chance(0.4)
      ? rdbCompressed(item, this.#layer(0.2))
      : rdbString(item)
  }

  #packed(items: readonly Item[], write: (items: readonly Item[]) => ByteString): ByteString {
    const packed = write(this.#layer(0.3).items(items, ITEMS))
    const rest = this.#layer(0.3).bytes(packed.slice(4), RDB_DICTIONARY)
    return this.#string(littleEndianBytes(BigInt(rest.length + 4), 4) + rest)
  }

  #integerSet(count: number): ByteString {
    const width = this.#random.pick([2, 4, 8])
    const header = [width, count].map((value) => littleEndianBytes(BigInt(value), 4))
    const members = Array.from({ length: count }, (_, at) => littleEndianBytes(BigInt(at - 2), width))
    return this.#string(this.#layer(0.5).bytes([...header, ...members].join('')))
  }

  /** Entry `n` has the id `n-0`. */
  #stream(form: number): ByteString {
    const random = this.#random
    const live: number[] = []
    let last = 0
    const blocks = several(random, 0, 2, () => {
      const master = last + 1
      const entries = several(random, 1, random.chance(0.03) ? 150 : 3, (at): Item[] => {
        const flags = random.below(4)
        last += 1
        if ((flags & 1) === 0) live.push(last)
        const data = (flags & 2) === 0 ? [1n, 'own', this.#member(at), 6n] : [this.#member(at), 4n]
        return [BigInt(flags), BigInt(at), 0n, ...data]
      })
      const items = [BigInt(entries.length), 0n, 1n, 'shared', 0n, ...entries.flat()]
      return rdbString(rawId(master)) + this.#packed(items, writeListpack)
    })
    const counters = form === 1 ? '' : id(live[0] ?? 0) + id(0) + rdbLength(last)
    const groups = several(random, 0, 2, (at) => this.#group(form, `g${at}`, live, last))
    const tail = rdbLength(live.length) + id(last) + counters + rdbLength(groups.length) + groups.join('')
    return rdbLength(blocks.length) + blocks.join('') + this.#layer(0.6).bytes(tail, RDB_DICTIONARY)
  }

  #group(form: number, name: ByteString, live: readonly number[], last: number): ByteString {
    const time = littleEndianBytes(1_600_000_000_000n, 8)
    const pending = live.filter(() => this.#random.chance(0.6))
    const listed = this.#layer(0.1).items(pending, [0, 1, 2, last + 1])
    const consumers = [0, 1].map((parity) => {
      const own = pending.filter((entry) => entry % 2 === parity)
      return (
        rdbString(`c${parity}`) +
        time.repeat(form > 2 ? 2 : 1) +
        rdbLength(own.length) +
        own.map(rawId).join('')
      )
    })
    const head = rdbString(name) + id(last) + (form > 1 ? rdbLength(last) : '') + rdbLength(listed.length)
    return `${head}${listed.map((entry) => `${rawId(entry)}${time}\x01`).join('')}\x02${consumers.join('')}`
  }
}

function id(timeMs: number): ByteString {
  return `${rdbLength(timeMs)}\0`
}

function rawId(timeMs: number): ByteString {
  return u64Bytes(timeMs) + u64Bytes(0)
}

export function randomPayload(random: SimRandom, mutate: Mutator, type: number): ByteString {
  return seal(new ValueEncoder(random, mutate).encode(type))
}
