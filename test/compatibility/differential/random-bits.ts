/** Random calls of the bitmap and HyperLogLog commands. */
import type { SimRandom } from '../../../sim/world/random.ts'

type Make = (random: SimRandom) => string[]

const EDGES = ['-1', 'x', '', '4294967296', '9223372036854775807', '-9223372036854775808']

const integer = (random: SimRandom, from: number, to: number): string =>
  random.chance(0.05) ? random.pick(EDGES) : String(random.between(from, to))
const several = (random: SimRandom, most: number, make: () => string | string[]): string[] =>
  Array.from({ length: random.between(1, most) }, make).flat()

function range(random: SimRandom): string[] {
  const bounds = [
    integer(random, -40, 40),
    integer(random, -40, 90),
    random.pick(['BIT', 'bit', 'byte', 'x']),
  ]
  return bounds.slice(0, random.below(4))
}

function field(random: SimRandom, names: readonly string[]): string[] {
  const name = random.pick(names)
  if (name === 'overflow') return [name, random.pick(['wrap', 'SAT', 'sat', 'fail', 'fail', 'x'])]
  const type = random.chance(0.03)
    ? random.pick(['u64', 'i0', 'x8'])
    : random.pick(['i', 'u']) + random.between(1, 63)
  const offset = random.chance(0.3) ? `#${random.below(4)}` : integer(random, 0, 100)
  const operand = random.chance(0.5) ? integer(random, -300, 300) : String(random.between(-9, 9) * 2 ** 40)
  return name === 'get' ? [name, type, offset] : [name, random.chance(0.05) ? 'i64' : type, offset, operand]
}

/** `key` draws from the pool that the other types use too. */
export function bitmapGenerators(key: (random: SimRandom) => string): Readonly<Record<string, Make>> {
  return {
    setbit: (random) => [key(random), integer(random, 0, 200), integer(random, 0, 1)],
    getbit: (random) => [key(random), integer(random, 0, 200)],
    bitcount: (random) => [key(random), ...range(random)],
    bitpos: (random) => [key(random), integer(random, 0, 1), ...range(random)],
    bitop: (random) => [
      random.pick(['and', 'OR', 'xor', 'not', 'x']),
      key(random),
      ...several(random, 3, () => key(random)),
    ],
    bitfield: (random) => [
      key(random),
      ...several(random, 4, () => field(random, ['get', 'SET', 'incrby', 'overflow'])),
    ],
    bitfield_ro: (random) => [
      key(random),
      ...several(random, 3, () => field(random, ['get', 'get', 'get', 'set'])),
    ],
  }
}

/** The calls mostly use dedicated keys, because in Redis the bytes of a sparse HyperLogLog depend on its history. */
export function hyperLogLogGenerators(): Readonly<Record<string, Make>> {
  const key = (random: SimRandom): string => `hll:${random.below(5)}`
  const element = (random: SimRandom): string => '\xe9'.repeat(random.below(20)) + random.below(100_000)
  return {
    pfadd: (random) => [key(random), ...several(random, random.pick([1, 5, 5, 1500]), () => element(random))],
    pfcount: (random) => several(random, 3, () => key(random)),
    pfmerge: (random) => several(random, 3, () => key(random)),
  }
}
