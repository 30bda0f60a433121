/**
 * An application's small calls on Holdfast and on PostgreSQL with pgvector, as rows and collections are added. Needs
 * bench/application/setup.sh, about 25 minutes and 12 GiB of memory.
 *
 *   node bench/application/main.ts [--rows 20000,200000,2000000] [--collections 100,1000,10000] [--rounds 3] [--seconds 0.5]
 *     [--warm-up 4000] [--busy] [--profile DIRECTORY]
 *
 * Each size has its own servers. All are loaded first and then take turns, so sizes are compared within a round. `--warm-up` is a number
 * of calls, and `--busy` does not wait for the host to become idle.
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { numberOption } from '../../tools/number-option.ts'
import { short } from '../reports/markdown.ts'
import type { Loads, StoreRounds } from '../reports/rounds.ts'
import { commonFlags, flag, HOLDFAST, numberList, POSTGRES, startBenchmark } from '../runner/benchmark.ts'
import { runCallers } from '../runner/callers.ts'
import { type Contender, compare, measure, takeTurns } from '../runner/compare.ts'
import { holdfastClient } from './holdfast-client.ts'
import { postgresClient } from './postgres-client.ts'
import { holdfastServer, type MeasuredServer, postgresServer, untilIdle } from './servers.ts'
import {
  type Call,
  DOCUMENT_ROWS,
  HITS,
  PAGE_ROWS,
  ROW_CALLS,
  type RowCall,
  Rows,
  type StoreClient,
  TENANT_LOADS,
} from './workload.ts'

type Store = {
  readonly name: string
  readonly size: number
  readonly server: MeasuredServer
  readonly client: StoreClient
}

const CALLERS = 8
const CREATIONS_PER_ROUND = 24
const CALL_NAMES = Object.keys(ROW_CALLS) as RowCall[]
const WRITES: readonly RowCall[] = ['update', 'replace']
const IDLE_SECONDS = 10

const { values } = parseArgs({
  options: {
    ...commonFlags(3, 0.5),
    rows: flag('20000,200000,2000000'),
    collections: flag('100,1000,10000'),
    'warm-up': flag('4000'),
    busy: { type: 'boolean', default: false },
    profile: { type: 'string' },
  },
})
const { rounds, ms, report } = startBenchmark(values)
const warmUpCalls = numberOption('--warm-up', values['warm-up'])
const rowSizes = numberList('--rows', values.rows)
assert(
  rowSizes.every((size) => size % 400 === 0),
  '--rows takes multiples of 400',
)
const settle = (windowMs = 200): Promise<void> => (values.busy ? Promise.resolve() : untilIdle(windowMs))
await using running = new AsyncDisposableStack()

async function startStores(size: number, unit: string, buffersMib: number): Promise<Store[]> {
  const [ours, theirs] = [
    running.use(await holdfastServer(values.profile)),
    running.use(await postgresServer(buffersMib)),
  ]
  const amount = `${short(size)} ${unit}`
  return [
    {
      name: `${HOLDFAST}, ${amount}`,
      size,
      server: ours,
      client: running.use(await holdfastClient(ours.url)),
    },
    {
      name: `${POSTGRES}, ${amount}`,
      size,
      server: theirs,
      client: running.use(await postgresClient(theirs.url, CALLERS)),
    },
  ]
}

/** `pick` chooses the row or the collection of a call. Each call must have `results` results. */
function calling(
  { name, server }: Store,
  call: Call,
  results: number,
  pick: (caller: number, number: number) => number,
): Contender {
  const check = async (caller: number, number: number): Promise<void> =>
    assert.equal(await call(pick(caller, number), caller), results)
  return { name, server, run: (extent) => runCallers(CALLERS, extent, check) }
}

/** Each caller has its own blocks of `block` numbers, so that two callers never write one document. */
function randomly(size: number, block: number): (caller: number) => number {
  const below = (limit: number): number => Math.floor(Math.random() * Math.floor(limit))
  return (caller) => (below(size / block / CALLERS) * CALLERS + caller) * block + below(block)
}

function inOrder(size: number): (caller: number, number: number) => number {
  return (_, number) => number % size
}

async function measureTenants(stores: readonly Store[]): Promise<Loads> {
  const beforeUs = stores.map(({ server }) => server.cpuUs())
  await sleep(1_000 * IDLE_SECONDS)
  const idle = stores.map(({ name, server }, at) => {
    const serverUs = (server.cpuUs() - (beforeUs[at] as number)) / IDLE_SECONDS
    return [name, [{ serverUs, memoryMib: server.memoryMib() }]] as const
  })
  const searchers = stores.map((store) =>
    calling(store, store.client.searchTenant, HITS, randomly(store.size, 1)),
  )
  const search = await compare(TENANT_LOADS.search, searchers, { callers: CALLERS, rounds, ms })
  const create = await takeTurns(TENANT_LOADS.create, stores, rounds, (store, round) => {
    const first = store.size + round * CREATIONS_PER_ROUND
    const creator = calling(store, store.client.createTenant, DOCUMENT_ROWS, (_, number) => first + number)
    return measure(creator, { calls: CREATIONS_PER_ROUND }, settle)
  })
  return {
    [TENANT_LOADS.create]: create,
    [TENANT_LOADS.search]: search,
    [TENANT_LOADS.idle]: Object.fromEntries(idle),
  }
}

const tables: (Store & { readonly calls: Readonly<Record<RowCall, Call>> })[] = []
for (const size of rowSizes)
  for (const store of await startStores(size, 'rows', 128 + Math.ceil(size / 800))) {
    console.error(`loading ${store.name}`)
    const calls = await store.client.loadRows(new Rows(size))
    for (const name of CALL_NAMES.filter((each) => !WRITES.includes(each))) {
      const { results } = ROW_CALLS[name]
      await calling(store, calls[name], results, inOrder(size)).run({
        calls: results > PAGE_ROWS ? warmUpCalls / 10 : warmUpCalls,
      })
    }
    tables.push({ ...store, calls })
  }
const tenants: Store[] = []
for (const size of numberList('--collections', values.collections))
  for (const store of await startStores(size, 'tenants', 128 + Math.ceil(size / 25))) {
    console.error(`loading ${store.name}`)
    await calling(store, store.client.createTenant, DOCUMENT_ROWS, inOrder(size)).run({ calls: size })
    await calling(store, store.client.searchTenant, HITS, inOrder(size)).run({
      calls: Math.max(2 * size, warmUpCalls),
    })
    tenants.push(store)
  }
await settle(10_000)
report('tenants', await measureTenants(tenants))
const loads: Record<string, StoreRounds> = {}
for (const name of CALL_NAMES) {
  const { title, results } = ROW_CALLS[name]
  const contenders = tables.map((store) =>
    calling(store, store.calls[name], results, randomly(store.size, DOCUMENT_ROWS)),
  )
  loads[title] = await compare(title, contenders, {
    callers: CALLERS,
    rounds,
    ms,
    settle: WRITES.includes(name) ? settle : undefined,
  })
}
report('application', loads)
