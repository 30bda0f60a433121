/**
 * An application's small calls on Holdfast and on PostgreSQL with pgvector, as rows and collections are added. Run
 * `bash bench/application/setup.sh` first; bench/README.md has the flags.
 *
 * Each size has its own servers. All are loaded first and then take turns, so sizes are compared within a round.
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { numberOption } from '../../tools/number-option.ts'
import { targetTable } from '../reports/targets.ts'
import { RESULTS, SMOKE_RESULTS, saveRun, startRun } from '../results.ts'
import { holdfastClient } from './holdfast-client.ts'
import { postgresClient } from './postgres-client.ts'
import {
  type ApplicationRun,
  applicationTargets,
  renderApplication,
  type Series,
  type StoreName,
} from './report.ts'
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
} from './workload.ts'

type Store = {
  readonly name: StoreName
  readonly size: number
  readonly server: MeasuredServer
  readonly client: StoreClient
}

const CALLERS = 8
const CREATIONS_PER_ROUND = 24
/** Enough for the JIT compiler to optimise a call. */
const WARM_UP_CALLS = 4_000
const CALL_NAMES = Object.keys(ROW_CALLS) as RowCall[]
const WRITES: readonly RowCall[] = ['update', 'replace']
const IDLE_MS = 10_000

const { values } = parseArgs({
  options: {
    rows: { type: 'string' },
    collections: { type: 'string' },
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '0.5' },
    busy: { type: 'boolean', default: false },
    profile: { type: 'string' },
    results: { type: 'string' },
  },
})
const rounds = numberOption('--rounds', values.rounds)
const measureMs = numberOption('--seconds', values.seconds) * 1_000
const sizesOf = (flag: string, list: string): number[] =>
  list.split(',').map((text) => numberOption(flag, text))
const rowSizes = sizesOf('--rows', values.rows ?? '20000,200000,2000000')
const tenantSizes = sizesOf('--collections', values.collections ?? '100,1000,10000')
assert(
  rowSizes.every((size) => size % 400 === 0),
  '--rows takes multiples of 400',
)
const settle = (windowMs: number): Promise<void> => (values.busy ? Promise.resolve() : untilIdle(windowMs))
const started: Store[] = []

async function startStores(size: number, buffersMib: number): Promise<Store[]> {
  const [ours, theirs] = [await holdfastServer(values.profile), await postgresServer(buffersMib)]
  started.push(
    { name: 'holdfast', size, server: ours, client: await holdfastClient(ours.url) },
    { name: 'postgres', size, server: theirs, client: await postgresClient(theirs.url, CALLERS) },
  )
  return started.slice(-2)
}

/** Runs the callers until `next` returns null, and returns the number of calls. */
async function runCalls(
  call: Call,
  results: number,
  next: (caller: number, turn: number) => number | null,
): Promise<number> {
  let calls = 0
  const work = async (caller: number): Promise<void> => {
    for (let turn = 0; ; turn++, calls++) {
      const number = next(caller, turn)
      if (number === null) return
      assert.equal(await call(number, caller), results)
    }
  }
  await Promise.all(Array.from({ length: CALLERS }, (_, caller) => work(caller)))
  return calls
}

function callEach(call: Call, results: number, from: number, to: number): Promise<number> {
  return runCalls(call, results, (caller, turn) =>
    from + turn * CALLERS + caller < to ? from + turn * CALLERS + caller : null,
  )
}

/** Each caller has its own blocks of `block` numbers, so that two callers never write one document. */
function callRandomly(
  call: Call,
  results: number,
  size: number,
  block: number,
  round: number,
): Promise<number> {
  // The JIT compiler needs a longer warm-up than one round.
  const endMs = performance.now() + measureMs * (round === 0 ? 2 : 1)
  const below = (limit: number): number => Math.floor(Math.random() * Math.floor(limit))
  return runCalls(call, results, (caller) =>
    performance.now() < endMs
      ? (below(size / block / CALLERS) * CALLERS + caller) * block + below(block)
      : null,
  )
}

function add(series: Series, { size, name }: Store, value: number): void {
  series[size] ??= { holdfast: [], postgres: [] }
  series[size][name].push(value)
}

/** Round 0 is a warm-up. The CPU time of a write includes the background work that follows it. */
async function measure<Subject extends Store>(
  stores: readonly Subject[],
  isWrite: boolean,
  run: (store: Subject, round: number) => Promise<number>,
): Promise<Series> {
  const series: Series = {}
  for (let round = 0; round <= rounds; round++)
    for (const store of round % 2 === 0 ? stores : stores.toReversed()) {
      const before = store.server.cpuUs()
      const calls = await run(store, round)
      if (isWrite) await settle(200)
      if (round > 0) add(series, store, (store.server.cpuUs() - before) / calls)
    }
  return series
}

async function measureTenants(stores: readonly Store[]): Promise<ApplicationRun['collections']> {
  console.error('measuring a collection per tenant')
  const [idle, memory]: [Series, Series] = [{}, {}]
  const before = stores.map(({ server }) => server.cpuUs())
  await sleep(IDLE_MS)
  for (const [at, store] of stores.entries()) {
    add(idle, store, (store.server.cpuUs() - (before[at] as number)) / IDLE_MS)
    add(memory, store, store.server.memoryMib())
  }
  const search = await measure(stores, false, ({ client, size }, round) =>
    callRandomly(client.searchTenant, HITS, size, 1, round),
  )
  const create = await measure(stores, true, ({ client, size }, round) => {
    const from = size + round * CREATIONS_PER_ROUND
    return callEach(client.createTenant, DOCUMENT_ROWS, from, from + CREATIONS_PER_ROUND)
  })
  return { create, search, idle, memory }
}

try {
  const tables: (Store & { readonly calls: Readonly<Record<RowCall, Call>> })[] = []
  for (const size of rowSizes)
    for (const store of await startStores(size, 128 + Math.ceil(size / 800))) {
      console.error(`${store.name}: loading ${size} rows`)
      const calls = await store.client.loadRows(new Rows(size))
      for (const name of CALL_NAMES.filter((each) => !WRITES.includes(each))) {
        const { results } = ROW_CALLS[name]
        await callEach(
          (number, caller) => calls[name](number % size, caller),
          results,
          0,
          results > PAGE_ROWS ? WARM_UP_CALLS / 10 : WARM_UP_CALLS,
        )
      }
      tables.push({ ...store, calls })
    }
  const tenants: Store[] = []
  for (const size of tenantSizes)
    for (const store of await startStores(size, 128 + Math.ceil(size / 25))) {
      console.error(`${store.name}: creating ${size} collections`)
      await callEach(store.client.createTenant, DOCUMENT_ROWS, 0, size)
      for (let pass = 0; pass < Math.max(2, WARM_UP_CALLS / size); pass++)
        await callEach(store.client.searchTenant, HITS, 0, size)
      tenants.push(store)
    }
  await settle(10_000)
  const record = startRun(['application'])
  const collections = await measureTenants(tenants)
  const rows: Record<string, Series> = {}
  for (const name of CALL_NAMES) {
    console.error(`measuring ${name}`)
    rows[name] = await measure(tables, WRITES.includes(name), ({ calls, size }, round) =>
      callRandomly(calls[name], ROW_CALLS[name].results, size, DOCUMENT_ROWS, round),
    )
  }
  const run: ApplicationRun = { ...record, callers: CALLERS, rounds, measureMs, rows, collections }
  const isSmoke = values.busy || (values.rows ?? values.collections ?? values.profile) !== undefined
  console.log(`${renderApplication(run)}\n${targetTable(applicationTargets(run))}`)
  console.error(
    `saved in ${saveRun(values.results ?? (isSmoke ? SMOKE_RESULTS : RESULTS), 'application', run)}`,
  )
} finally {
  await Promise.all(started.map(({ client }) => client.close()))
  await Promise.all(started.map(({ server }) => server.stop()))
}
