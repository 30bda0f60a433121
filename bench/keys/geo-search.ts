/**
 * GEOSEARCH around random members of one index, on one Holdfast node and on Kvrocks. Run
 * `bash tools/setup-conda.sh kvrocks` first.
 *
 *   node bench/keys/geo-search.ts [--points 1000000] [--rounds 3] [--seconds 4]
 *
 * The points are uniform in a square that grows with their number, so a search finds equally many at every size.
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { createSimRandom } from '../../sim/world/random.ts'
import { KEY_DIGITS } from '../../src/drills/bench/requests.ts'
import type { RunningRedis } from '../../test/compatibility/differential/redis-server.ts'
import { connectRespClient } from '../../test/compatibility/differential/resp-client.ts'
import { startCluster } from '../../test/faults/nemesis/real-cluster.ts'
import { numberOption } from '../../tools/number-option.ts'
import { LoadClient } from '../load/load-client.ts'
import { figuresOf } from '../load/load-task.ts'
import { short } from '../reports/markdown.ts'
import type { Figures, StoreRounds } from '../reports/rounds.ts'
import { commonFlags, flag, HOLDFAST, startBenchmark } from '../runner/benchmark.ts'
import { takeTurns } from '../runner/compare.ts'
import { startKvrocks } from '../stores/subjects.ts'

const POINTS = 1_000_000
const POINTS_PER_KM2 = 100
/** Kilometres per degree at the south-west corner, 10° E 50° N. */
const [KM_EAST, KM_NORTH] = [71.5, 111.2]
const POINTS_PER_COMMAND = 5_000
const CLIENTS = 50
const SEARCHES = {
  '300 m, about 29 results': ['BYRADIUS', '300', 'm', 'ASC'],
  '1 km, about 310 results with distances': ['BYRADIUS', '1', 'km', 'ASC', 'WITHDIST'],
  '1 km, the nearest 10': ['BYRADIUS', '1', 'km', 'ASC', 'COUNT', '10'],
} as const

const { values } = parseArgs({ options: { ...commonFlags(3, 4), points: flag(String(POINTS)) } })
const { rounds, ms, report } = startBenchmark(values)
const points = numberOption('--points', values.points)

type Store = Pick<RunningRedis, 'endpoint' | 'pid'> & { readonly name: string }

const memberOf = (number: number): string => String(number).padStart(KEY_DIGITS.length, '0')
const searchAround = (member: string): string[] => ['GEOSEARCH', 'points', 'FROMMEMBER', member]

/** Returns the members near the first one. */
async function fill({ endpoint }: Store): Promise<unknown> {
  const client = await connectRespClient(endpoint)
  const random = createSimRandom(1)
  const sideKm = Math.sqrt(points / POINTS_PER_KM2)
  for (let first = 0; first < points; first += POINTS_PER_COMMAND) {
    const batch = Array.from({ length: Math.min(POINTS_PER_COMMAND, points - first) }, (_, at) => [
      (10 + (random.next() * sideKm) / KM_EAST).toFixed(6),
      (50 + (random.next() * sideKm) / KM_NORTH).toFixed(6),
      memberOf(first + at),
    ])
    assert.deepEqual(await client.call('GEOADD', 'points', ...batch.flat()), {
      type: ':',
      text: String(batch.length),
    })
    if ((first + batch.length) % 100_000 === 0)
      console.error(`port ${endpoint.port}: ${first + batch.length} points`)
  }
  const near = await client.call(...searchAround(memberOf(0)), 'BYRADIUS', '1', 'km', 'ASC')
  client.close()
  return near
}

async function measure({ endpoint, pid }: Store, search: readonly string[]): Promise<Figures> {
  const figures = await load.run({
    protocol: 'redis',
    ...endpoint,
    test: [...searchAround(KEY_DIGITS), ...search],
    clients: CLIENTS,
    pipeline: 1,
    valueBytes: 1,
    keys: points,
    order: 'random',
    extent: { warmUpMs: ms / 10, measureMs: ms },
    pids: [pid],
  })
  return figuresOf(figures)
}

const cluster = await startCluster({ nodes: 1 })
const kvrocks = await startKvrocks()
const load = new LoadClient()
try {
  const node = await cluster.leader()
  const stores = [
    { name: HOLDFAST, endpoint: node.redis, pid: node.pid },
    { ...kvrocks, name: 'Kvrocks' },
  ]
  const [ours, theirs] = await Promise.all(stores.map(fill))
  assert.deepEqual(ours, theirs, 'the stores find different members')
  const searches: Record<string, StoreRounds> = {}
  for (const [title, search] of Object.entries(SEARCHES)) {
    // An unmeasured round warms the stores up.
    for (const store of stores) await measure(store, search)
    searches[title] = await takeTurns(title, stores, rounds, (store) => measure(store, search))
  }
  report('geo', searches, `${rounds} rounds of ${ms / 1_000} s, ${short(points)} points`)
} finally {
  load.close()
  await Promise.all([cluster.destroy(), kvrocks.stop()])
}
