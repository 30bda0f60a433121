/**
 * A page of 20 posts with their authors, three comments each and comment counts, through `connect()` and through Drizzle on
 * PostgreSQL. Each page starts at a random post. The stores must return equal pages; they then alternate, and ratios are taken
 * within a round. Needs bench/application/setup.sh.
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
import { cpuMicroseconds } from '../probes/process-usage.ts'
import { type Figures, renderRounds, roundFigures, warmUpInTurns } from '../reports/round-ratios.ts'
import { loadDrizzle } from './drizzle-store.ts'
import { loadHoldfast } from './holdfast-store.ts'
import { createdOf, PAGE_POSTS, type ReadPage } from './workload.ts'

type Store = { readonly name: string; readonly server: MeasuredServer; readonly readPage: ReadPage }

const COMPARED_PAGES = 50
/** Drizzle passes limits as parameters. Without these settings, PostgreSQL plans each prepared call again, or compiles it. */
const POSTGRES_OPTIONS = '-c jit=off -c random_page_cost=1.1 -c plan_cache_mode=force_generic_plan'

const { values } = parseArgs({
  options: {
    posts: { type: 'string', default: '100000' },
    callers: { type: 'string', default: '1,16' },
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '2' },
    'warm-up': { type: 'string', default: '3000' },
    profile: { type: 'string' },
  },
})
const postCount = numberOption('--posts', values.posts)
const rounds = numberOption('--rounds', values.rounds)
const durationMs = 1_000 * numberOption('--seconds', values.seconds)
const warmUp = numberOption('--warm-up', values['warm-up'])
const callerCounts = values.callers.split(',').map((text) => numberOption('--callers', text))
const random = createSimRandom('relations')
const randomStart = (): Date => createdOf(random.between(PAGE_POSTS, postCount))

async function measure(
  { server, readPage }: Store,
  callers: number,
  { pages = 0, ms = 0 },
): Promise<Figures> {
  const latenciesMs: number[] = []
  const [serverUs, clientUs, startMs] = [server.cpuUs(), cpuMicroseconds([process.pid]), performance.now()]
  const call = async (): Promise<void> => {
    while (latenciesMs.length < pages || performance.now() < startMs + ms) {
      const sentMs = performance.now()
      assert.equal((await readPage(randomStart())).length, PAGE_POSTS)
      latenciesMs.push(performance.now() - sentMs)
    }
  }
  await Promise.all(Array.from({ length: callers }, call))
  return roundFigures(latenciesMs, {
    elapsedMs: performance.now() - startMs,
    serverUs: server.cpuUs() - serverUs,
    clientUs: cpuMicroseconds([process.pid]) - clientUs,
  })
}

await using running = new AsyncDisposableStack()
const node = running.adopt(await holdfastServer(values.profile), (server) => server.stop())
const postgres = running.adopt(await postgresServer(1_024), (server) => server.stop())
const db = running.use(await connect(node.url, { deadlineMs: 120_000 }))
const pool = new pg.Pool({ connectionString: postgres.url, options: POSTGRES_OPTIONS, idleTimeoutMillis: 0 })
running.defer(() => pool.end())

console.error('loading Holdfast')
const stores: Store[] = [{ name: 'holdfast', server: node, readPage: await loadHoldfast(db, postCount) }]
console.error('loading PostgreSQL')
for (const [name, readPage] of Object.entries(await loadDrizzle(pool, postCount)))
  stores.push({ name, server: postgres, readPage })

for (const before of Array.from({ length: COMPARED_PAGES }, randomStart)) {
  const [ours, ...theirs] = await Promise.all(stores.map(({ readPage }) => readPage(before)))
  for (const page of theirs) assert.deepEqual(page, ours)
}
await warmUpInTurns(stores, warmUp, (store, pages) => measure(store, Math.max(...callerCounts), { pages }))
for (const callers of callerCounts) {
  const measured = stores.map((store) => ({ ...store, rounds: [] as Figures[] }))
  for (let round = 0; round < rounds; round++)
    for (const store of measured) store.rounds.push(await measure(store, callers, { ms: durationMs }))
  console.log(renderRounds(`${postCount} posts, ${callers} at a time`, measured))
}
