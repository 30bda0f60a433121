/**
 * A page of 20 posts with their authors, three comments each and comment counts, through `connect()` and through Drizzle on
 * PostgreSQL. Each page starts at a random post. The stores must return equal pages. Needs bench/application/setup.sh.
 *
 *   node bench/relations/main.ts [--posts 100000] [--callers 1,16] [--rounds 3] [--seconds 2] [--warm-up 3000] [--profile DIRECTORY]
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import pg from 'pg'
import { createSimRandom } from '../../sim/world/random.ts'
import { connect } from '../../src/connect.ts'
import { numberOption } from '../../tools/number-option.ts'
import { holdfastServer, type MeasuredServer, postgresServer } from '../application/servers.ts'
import type { StoreRounds } from '../reports/rounds.ts'
import { commonFlags, flag, HOLDFAST, numberList, startBenchmark } from '../runner/benchmark.ts'
import { runCallers } from '../runner/callers.ts'
import { type Contender, compare, warmUp } from '../runner/compare.ts'
import { loadDrizzle } from './drizzle-store.ts'
import { loadHoldfast } from './holdfast-store.ts'
import { createdOf, PAGE_POSTS, type ReadPage } from './workload.ts'

type Store = { readonly name: string; readonly server: MeasuredServer; readonly readPage: ReadPage }

const COMPARED_PAGES = 50
/** Drizzle passes limits as parameters. Without these settings, PostgreSQL plans each prepared call again, or compiles it. */
const POSTGRES_OPTIONS = '-c jit=off -c random_page_cost=1.1 -c plan_cache_mode=force_generic_plan'

const { values } = parseArgs({
  options: {
    ...commonFlags(3, 2),
    posts: flag('100000'),
    callers: flag('1,16'),
    'warm-up': flag('3000'),
    profile: { type: 'string' },
  },
})
const { rounds, ms, report } = startBenchmark(values)
const postCount = numberOption('--posts', values.posts)
const callerCounts = numberList('--callers', values.callers)
const random = createSimRandom('relations')
const randomStart = (): Date => createdOf(random.between(PAGE_POSTS, postCount))

function contenders(callers: number): Contender[] {
  return stores.map(({ name, server, readPage }) => ({
    name,
    server,
    run: (extent) =>
      runCallers(callers, extent, async () =>
        assert.equal((await readPage(randomStart())).length, PAGE_POSTS),
      ),
  }))
}

await using running = new AsyncDisposableStack()
const node = running.use(await holdfastServer(values.profile))
const postgres = running.use(await postgresServer(1_024))
const db = running.use(await connect(node.url, { deadlineMs: 120_000 }))
const pool = new pg.Pool({ connectionString: postgres.url, options: POSTGRES_OPTIONS, idleTimeoutMillis: 0 })
running.defer(() => pool.end())

console.error('loading Holdfast')
const stores: Store[] = [{ name: HOLDFAST, server: node, readPage: await loadHoldfast(db, postCount) }]
console.error('loading PostgreSQL')
for (const [name, readPage] of Object.entries(await loadDrizzle(pool, postCount)))
  stores.push({ name, server: postgres, readPage })

for (const before of Array.from({ length: COMPARED_PAGES }, randomStart)) {
  const [ours, ...theirs] = await Promise.all(stores.map(({ readPage }) => readPage(before)))
  for (const page of theirs) assert.deepEqual(page, ours)
}
await warmUp(contenders(Math.max(...callerCounts)), numberOption('--warm-up', values['warm-up']))
const results: Record<string, StoreRounds> = {}
for (const callers of callerCounts) {
  const load = `${postCount} posts, ${callers} at a time`
  results[load] = await compare(load, contenders(callers), { callers, rounds, ms })
}
report('relations', results)
