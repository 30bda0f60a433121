/**
 * A TPC-C-like workload on one Holdfast node and on PostgreSQL, followed by consistency checks. It is not a TPC-C result: the
 * tables are smaller, the keys are single integers, and there is no think time. The stores alternate, and ratios are taken
 * within a round. Needs bench/application/setup.sh.
 *
 *   node bench/order-entry/main.ts [--stores holdfast,0.7.0,postgres] [--callers 1,8,32] [--rounds 3] [--seconds 10]
 *     [--warm-up 3000] [--warehouses 4] [--items 10000] [--customers 300] [--counts [--top 25] | --profile DIRECTORY]
 *
 * `--warm-up` is a number of transactions, and `--customers` is per district. `--counts` adds the function calls per transaction
 * of each thread, and lists the `--top` functions.
 */
import { parseArgs } from 'node:util'
import { createSimRandom } from '../../sim/world/random.ts'
import { numberOption } from '../../tools/number-option.ts'
import { checkoutOf } from '../../tools/previous-release.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { type Figures, RATE, renderRounds, roundFigures, warmUpInTurns } from '../reports/round-ratios.ts'
import { checkConsistency } from './consistency.ts'
import { renderCounts } from './counts.ts'
import { holdfastStore, postgresStore, type Store } from './stores.ts'
import { type Contents, initialRows, TABLE_NAMES } from './tables.ts'
import { drawTransaction, type Kind, UNKNOWN_ITEM } from './workload.ts'

const COUNTED_TRANSACTIONS = 400
const TRIAL_MS = 1_000
const WARM_UP_CALLERS = 8

const text = (fallback: string) => ({ type: 'string', default: fallback }) as const
const { values } = parseArgs({
  options: {
    stores: text('holdfast,postgres'),
    callers: text('1,8,32'),
    rounds: text('3'),
    seconds: text('10'),
    'warm-up': text('3000'),
    warehouses: text('4'),
    items: text('10000'),
    customers: text('300'),
    top: text('25'),
    counts: { type: 'boolean' },
    profile: { type: 'string' },
  },
})
const option = (name: Exclude<keyof typeof values, 'counts' | 'profile'>): number =>
  numberOption(`--${name}`, values[name])
const scale = { warehouses: option('warehouses'), items: option('items'), customers: option('customers') }
const [rounds, durationMs, warmUp] = [option('rounds'), 1_000 * option('seconds'), option('warm-up')]
const callerCounts = values.callers.split(',').map((count) => numberOption('--callers', count))
const initial = initialRows(scale, createSimRandom('rows'))
const committed = new Map<Store, Kind[]>()

async function measure(
  store: Store,
  callers: number,
  seed: string,
  isDone: (elapsedMs: number, ended: number) => boolean,
): Promise<Figures> {
  const [random, serverUs, client, startMs] = [
    createSimRandom(seed),
    store.server.cpuUs(),
    process.cpuUsage(),
    performance.now(),
  ]
  const latenciesMs: number[] = []
  let attempts = 0
  const loop = async (_: unknown, caller: number): Promise<void> => {
    while (!isDone(performance.now() - startMs, latenciesMs.length)) {
      const [{ kind, body }, calledMs] = [drawTransaction(scale, random, caller), performance.now()]
      try {
        await store.transaction((table) => {
          attempts += 1
          return body(table)
        })
        committed.get(store)?.push(kind)
      } catch (error) {
        if (error !== UNKNOWN_ITEM) throw error
      }
      latenciesMs.push(performance.now() - calledMs)
    }
  }
  await Promise.all(Array.from({ length: callers }, loop))
  const { user, system } = process.cpuUsage(client)
  const used = {
    elapsedMs: performance.now() - startMs,
    serverUs: store.server.cpuUs() - serverUs,
    clientUs: user + system,
  }
  return { ...roundFigures(latenciesMs, used), Attempts: attempts / latenciesMs.length }
}

async function compare(stores: readonly Store[], callers: number): Promise<void> {
  let trials = 0
  for (const store of stores)
    await store.pool?.tune(callers, async () => {
      const figures = await measure(
        store,
        callers,
        `${callers} trial ${++trials}`,
        (elapsedMs) => elapsedMs >= TRIAL_MS,
      )
      return figures[RATE] as number
    })
  const results = stores.map(({ name }) => ({ name, rounds: [] as Figures[] }))
  for (let round = 0; round < rounds; round++)
    for (const [at, store] of stores.entries())
      results[at]?.rounds.push(
        await measure(store, callers, `${callers} ${round}`, (elapsedMs) => elapsedMs >= durationMs),
      )
  console.log(renderRounds(`Callers: ${callers}`, results))
}

/** Every store runs the same transactions. */
async function printCounts(store: Store, callers: number): Promise<void> {
  const work = async (): Promise<number> => {
    let started = 0
    await measure(store, callers, `${callers} counts`, () => started++ >= COUNTED_TRANSACTIONS)
    return COUNTED_TRANSACTIONS
  }
  console.log(await renderCounts(`${store.name}, callers: ${callers}`, store.server.pid, option('top'), work))
}

function start(name: string): Promise<Store> {
  if (name === 'postgres') return postgresStore(Math.max(WARM_UP_CALLERS, ...callerCounts))
  return name === 'holdfast'
    ? holdfastStore('Holdfast', PROJECT_ROOT, values)
    : holdfastStore(name, checkoutOf(name), values)
}

try {
  for (const name of values.stores.split(',')) {
    const store = await start(name)
    committed.set(store, [])
    console.error(`loading ${store.name}`)
    for (const table of TABLE_NAMES) await store.load(table, initial[table])
  }
  await warmUpInTurns([...committed.keys()], warmUp, (store, count, turn) =>
    measure(store, WARM_UP_CALLERS, `warm-up ${turn}`, (_, ended) => ended >= count),
  )
  for (const callers of callerCounts) await compare([...committed.keys()], callers)
  for (const [store, kinds] of committed) {
    if (values.counts && store.pool === undefined)
      for (const callers of callerCounts) await printCounts(store, callers)
    const tables: Record<string, unknown> = {}
    for (const table of TABLE_NAMES) tables[table] = await store.dump(table)
    checkConsistency(store.name, initial, tables as Contents, kinds)
    console.error(`${store.name} is consistent after ${kinds.length} transactions`)
  }
} finally {
  await Promise.all([...committed.keys()].map((store) => store.close()))
}
