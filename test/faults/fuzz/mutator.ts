/** Seeded mutations of bytes, token lists and JSON values. */
import type { SimRandom } from '../../../sim/world/random.ts'
import type { ByteString } from '../../../src/base/bytes.ts'

export type Mutator = {
  /** `dictionary`: byte sequences that have a meaning in the format. */
  bytes(input: ByteString, dictionary?: readonly ByteString[]): ByteString
  items<Item>(input: readonly Item[], dictionary: readonly Item[]): Item[]
  /** Returns a copy with one member replaced or removed. */
  json(input: unknown): unknown
}

/** A mutator that changes nothing, so the inputs stay valid. */
export const NO_MUTATION: Mutator = {
  bytes: (input) => input,
  items: (input) => [...input],
  json: (input) => input,
}

/** Boundary values as fixed-width integers and as varints. */
const BOUNDARY_BYTES: readonly ByteString[] = [
  ...['\0', '\x01', '\x3f', '\x40', '\x7f', '\x80', '\xfe', '\xff'],
  ...[2, 4, 8].flatMap((width) => ['\0'.repeat(width), '\xff'.repeat(width)]),
  ...['\xff\xff\xff\x7f', '\x7f\xff\xff\xff', '\0\0\0\x80'],
  ...['\xff\xff\xff\xff\x0f', '\x80\x80\x80\x80\x10', `${'\xff'.repeat(7)}\x0f`],
]
const BOUNDARY_JSON: readonly unknown[] = [
  ...[undefined, null, true, 0, 1, -1, 0.5, 2 ** 32, Number.MAX_SAFE_INTEGER, 1e308],
  ...['', 'x', '0', '../x', '__proto__', '\ud800', 'x'.repeat(300)],
  ...[[], [null], [[]], {}, { length: 2 ** 40 }, { toString: null }, { int64: 'x' }, { int64: '1' }],
]

export function createMutator(random: SimRandom): Mutator {
  /** One edit is the most likely, because most inputs with many edits fail at the first check. */
  const repeat = <Value>(input: Value, edit: (value: Value) => Value): Value => {
    let value = edit(input)
    while (random.chance(0.35)) value = edit(value)
    return value
  }
  return {
    bytes: (input, dictionary = BOUNDARY_BYTES) =>
      repeat(input, (bytes) => editBytes(random, bytes, random.chance(0.7) ? dictionary : BOUNDARY_BYTES)),
    items: (input, dictionary) => repeat([...input], (items) => editItems(random, items, dictionary)),
    json: (input) => repeat(input, (value) => editJson(random, value)),
  }
}

export function randomBytes(random: SimRandom, length: number): ByteString {
  return String.fromCharCode(...Array.from({ length }, () => random.below(256)))
}

export function several<Item>(
  random: SimRandom,
  min: number,
  max: number,
  make: (at: number) => Item,
): Item[] {
  return Array.from({ length: random.between(min, max) }, (_, at) => make(at))
}

/** Splits the input as a network could: into single bytes, small chunks or large ones. */
export function randomChunks(random: SimRandom, input: ByteString): ByteString[] {
  const bytesMax = Math.max(random.pick([1, 7, 100, input.length]), Math.ceil(input.length / 200))
  const chunks: ByteString[] = []
  for (let at = 0; at < input.length;) {
    const end = at + random.between(1, bytesMax)
    chunks.push(input.slice(at, end))
    at = end
  }
  return chunks
}

function editBytes(random: SimRandom, input: ByteString, dictionary: readonly ByteString[]): ByteString {
  const at = random.below(Math.max(1, input.length))
  const splice = (removed: number, added: ByteString): ByteString =>
    input.slice(0, at) + added + input.slice(at + removed)
  const replaceByte = (byte: number): ByteString => splice(1, String.fromCharCode(byte & 0xff))
  const word = random.pick(dictionary)
  const from = random.below(input.length + 1)
  const copy = input.slice(from, from + random.between(1, 24))
  return random.pick([
    () => replaceByte(input.charCodeAt(at) ^ (1 << random.below(8))),
    () => replaceByte(input.charCodeAt(at) + random.pick([-2, -1, 1, 2])),
    () => replaceByte(random.below(256)),
    () => splice(word.length, word),
    () => splice(1, word),
    () => splice(0, word),
    () => splice(random.between(1, 8), ''),
    () => splice(copy.length, copy),
    () => splice(0, copy.repeat(random.chance(0.02) ? 5_000 : 1)),
    () => input.slice(0, at),
  ])()
}

function editItems<Item>(random: SimRandom, items: Item[], dictionary: readonly Item[]): Item[] {
  const at = random.below(Math.max(1, items.length))
  const run = items.slice(at, at + random.between(1, 3))
  return random.pick([
    () => items.toSpliced(at, 1, random.pick(dictionary)),
    () => items.toSpliced(at, 1, random.pick(dictionary)),
    () => items.toSpliced(at, 0, random.pick(dictionary)),
    () => items.toSpliced(at, run.length),
    () => items.toSpliced(random.below(items.length + 1), run.length, ...run),
    () => {
      const copies = Array.from({ length: random.chance(0.01) ? 8_000 : 1 }, () => run).flat()
      return [...items.slice(0, at), ...copies, ...items.slice(at)]
    },
  ])()
}

function editJson(random: SimRandom, value: unknown): unknown {
  if (random.below(nodeCount(value)) === 0) {
    if (random.chance(0.1)) return [value]
    if (typeof value === 'number' && random.chance(0.3)) return value + random.pick([-1, 1])
    if (typeof value === 'string' && random.chance(0.4)) return editBytes(random, value, BOUNDARY_BYTES)
    return random.pick(BOUNDARY_JSON)
  }
  // Every node of the tree is equally likely to be chosen.
  const key = random.pick(
    Object.entries(value as object).flatMap(([name, one]) => new Array<string>(nodeCount(one)).fill(name)),
  )
  const member = (value as Record<string, unknown>)[key]
  if (!Array.isArray(value)) return { ...(value as object), [key]: editJson(random, member) }
  if (random.chance(0.1)) return value.toSpliced(Number(key), 1, ...random.pick([[], [member, member]]))
  return value.with(Number(key), editJson(random, member))
}

function nodeCount(value: unknown): number {
  const members: readonly unknown[] = typeof value === 'object' && value !== null ? Object.values(value) : []
  return members.reduce<number>((count, member) => count + nodeCount(member), 1)
}
