/**
 * Replicas of different releases compare state hashes, so page splits, merges and inline limits must never change.
 * The digests were recorded with release 0.3.0.
 */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { test } from 'node:test'
import { createSimRandom, type SimRandom } from '../../../../../sim/world/random.ts'
import { createKvClient } from '../../../../../test/support/kv-client.ts'

const STEPS = 500
/** Value lengths around the limits of short fields, length prefixes, pages and inline roots. */
const LENGTHS = [0, 0, 0, 0, 0, 0, 0, 0, 30, 30, 60, 62, 245, 252, 700, 4_200]

type Workload = (random: SimRandom, step: number) => string[]

function element(random: SimRandom): string {
  return 'x'.repeat(random.pick(LENGTHS)) + random.below(300)
}

function several(random: SimRandom, make: () => string[]): string[] {
  return Array.from({ length: random.pick([1, 1, 1, 3, 20, 60]) }, make).flat()
}

const number = (random: SimRandom, end: number): string => String(random.below(end))

const list: Workload = (random) =>
  random.pick([
    ['lpush', 'k', ...several(random, () => [element(random)])],
    ['rpush', 'k', ...several(random, () => [element(random)])],
    [random.pick(['lpop', 'rpop']), 'k', number(random, 8)],
    ['lset', 'k', number(random, 500), element(random)],
    ['linsert', 'k', 'after', number(random, 300), element(random)],
    ['lrem', 'k', '0', number(random, 300)],
    ['ltrim', 'k', number(random, 6), `-${1 + random.below(6)}`],
  ])

const sortedSet: Workload = (random) => {
  const from = random.below(1_000)
  return random.pick([
    ['zadd', 'k', ...several(random, () => [number(random, 20), element(random)])],
    ['zadd', 'k', ...several(random, () => ['0', element(random)])],
    ['zrem', 'k', ...several(random, () => [element(random)])],
    ['zremrangebyrank', 'k', String(from), String(from + random.below(70))],
    ['zpopmin', 'k', number(random, 5)],
    ['zrangestore', 'copy', 'k', '0', number(random, 400)],
  ])
}

const stream: Workload = (random, step) =>
  random.pick([
    ['xadd', 'k', `1-${step + 1}`, 'f', element(random)],
    ['xadd', 'k', `1-${step + 1}`, ...several(random, () => ['f', element(random)])],
    ['xdel', 'k', `1-${random.below(step + 1)}`, `1-${random.below(step + 1)}`],
    ['xtrim', 'k', 'maxlen', String(60 + random.below(100))],
  ])

const dictionary: Workload = (random) => {
  const key = number(random, 40)
  const short = (): string => 'y'.repeat(random.pick([0, 61])) + random.below(140)
  return random.pick([
    ['hset', `h${key}`, ...several(random, () => [number(random, 9), element(random)])],
    ['hdel', `h${key}`, ...several(random, () => [number(random, 40)])],
    ['hset', `short${key}`, ...several(random, () => [short(), short()])],
    ['hincrby', `short${key}`, short(), '1'],
    ['sadd', `s${key}`, ...several(random, () => [random.chance(0.9) ? short() : element(random)])],
    ['srem', `s${key}`, ...several(random, () => [short()])],
  ])
}

const CASES: readonly (readonly [name: string, workload: Workload, digest: string])[] = [
  ['lists', list, 'a612856f67b94d2a'],
  ['sorted sets', sortedSet, 'b9cbd55235a817b0'],
  ['streams', stream, '04d1d101a934147f'],
  ['hashes and sets', dictionary, 'bfef85efb8e08a05'],
]

for (const [name, workload, digest] of CASES) {
  test(`random edits of ${name} give the replies and records of the earlier release`, () => {
    const random = createSimRandom(name)
    const client = createKvClient()
    const hash = createHash('sha256')
    for (let step = 0; step < STEPS; step++) {
      hash.update(JSON.stringify(client.call(...workload(random, step))))
      if (step % 50 === 49) for (const { key, value } of client.host.records()) hash.update(key).update(value)
    }
    assert.equal(hash.digest('hex').slice(0, 16), digest)
  })
}
