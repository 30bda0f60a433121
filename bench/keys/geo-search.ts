/**
 * GEOSEARCH around random members of one index, on one Holdfast node and on Kvrocks. Run
 * `bash test/compatibility/redis-libraries/setup.sh all` first.
 *
 *   node bench/keys/geo-search.ts [--points 1000000] [--rounds 3] [--seconds 4] [--results DIRECTORY]
 *
 * The points are uniform in a square that grows with their number, so a search finds equally many at every size.
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { createSimRandom } from '../../sim/world/random.ts'
import { KEY_DIGITS } from '../../src/cli/bench/requests.ts'
import type { RunningRedis } from '../../test/compatibility/differential/redis-server.ts'
import { connectRespClient } from '../../test/compatibility/differential/resp-client.ts'
import { startCluster } from '../../test/faults/nemesis/real-cluster.ts'
import { numberOption } from '../../tools/number-option.ts'
import { LoadClient } from '../load/load-client.ts'
import { type GeoRound, type GeoRun, geoTargets, renderGeo } from '../reports/geo-report.ts'
import { targetTable } from '../reports/targets.ts'
import type { Sample } from '../reports/types-report.ts'
import { RESULTS, SMOKE_RESULTS, saveRun, startRun } from '../results.ts'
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

const { values } = parseArgs({
  options: {
    points: { type: 'string', default: String(POINTS) },
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '4' },
    results: { type: 'string' },
  },
})
const points = numberOption('--points', values.points)
const rounds = numberOption('--rounds', values.rounds)
const measureMs = numberOption('--seconds', values.seconds) * 1_000

type Store = Pick<RunningRedis, 'endpoint' | 'pid'>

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

async function measure({ endpoint, pid }: Store, search: readonly string[]): Promise<Sample> {
  const { requestsPerSecond, cpuUsPerRequest } = await load.run({
    protocol: 'redis',
    ...endpoint,
    test: [...searchAround(KEY_DIGITS), ...search],
    clients: CLIENTS,
    pipeline: 1,
    valueBytes: 1,
    keys: points,
    order: 'random',
    extent: { warmUpMs: measureMs / 10, measureMs },
    pids: [pid],
  })
  return { perSecond: requestsPerSecond, cpuUs: cpuUsPerRequest }
}

/** The stores take turns in going first. The first round warms them up and is discarded. */
async function measureRounds(
  stores: Record<keyof GeoRound, Store>,
  search: readonly string[],
): Promise<GeoRound[]> {
  const results: GeoRound[] = []
  for (let round = 0; round <= rounds; round++) {
    const early = round % 2 === 0 ? await measure(stores.kvrocks, search) : null
    const holdfast = await measure(stores.holdfast, search)
    const kvrocks = early ?? (await measure(stores.kvrocks, search))
    const rates = [holdfast, kvrocks].map(({ perSecond }) => `${Math.round(perSecond)}/s`)
    console.error(`round ${round}, ${search.join(' ')}: Holdfast ${rates[0]}, Kvrocks ${rates[1]}`)
    if (round > 0) results.push({ holdfast, kvrocks })
  }
  return results
}

const record = startRun(['geo'])
const cluster = await startCluster({ nodes: 1 })
const kvrocks = await startKvrocks()
const load = new LoadClient()
try {
  const node = await cluster.leader()
  const holdfast = { endpoint: node.redis, pid: node.pid }
  const [ours, theirs] = await Promise.all([fill(holdfast), fill(kvrocks)])
  assert.deepEqual(ours, theirs, 'the stores find different members')
  const searches: Record<string, GeoRound[]> = {}
  for (const [name, search] of Object.entries(SEARCHES))
    searches[name] = await measureRounds({ holdfast, kvrocks }, search)
  const run: GeoRun = { ...record, points, measureMs, searches }
  console.log(`${renderGeo(run)}\n${targetTable(geoTargets(run))}`)
  console.error(
    `saved in ${saveRun(values.results ?? (points < POINTS ? SMOKE_RESULTS : RESULTS), 'geo', run)}`,
  )
} finally {
  load.close()
  await Promise.all([cluster.destroy(), kvrocks.stop()])
}
