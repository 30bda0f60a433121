/**
 * A TPC-C-like workload on one Holdfast node and on PostgreSQL, followed by consistency checks. It is not a TPC-C result: the
 * tables are smaller, the keys are single integers, and there is no think time. Needs bench/application/setup.sh.
 *
 *   node bench/order-entry/main.ts [--callers 1,8,32] [--rounds 3] [--seconds 10]
 *     [--warm-up 3000] [--warehouses 4] [--items 10000] [--customers 300] [--profile DIRECTORY]
 *
 * `--warm-up` is a number of transactions, and `--customers` is per district.
 */
import { parseArgs } from 'node:util'
import { createSimRandom } from '../../sim/world/random.ts'
import { numberOption } from '../../tools/number-option.ts'
import type { StoreRounds } from '../reports/rounds.ts'
import { commonFlags, flag, numberList, startBenchmark } from '../runner/benchmark.ts'
import { runCallers } from '../runner/callers.ts'
import { type Contender, compare, warmUp } from '../runner/compare.ts'
import { checkConsistency } from './consistency.ts'
import { holdfastStore, postgresStore, type Store } from './stores.ts'
import { type Contents, initialRows, TABLE_NAMES } from './tables.ts'
import { drawTransaction, type Kind, UNKNOWN_ITEM } from './workload.ts'

const WARM_UP_CALLERS = 8

const { values } = parseArgs({
  options: {
    ...commonFlags(3, 10),
    callers: flag('1,8,32'),
    'warm-up': flag('3000'),
    warehouses: flag('4'),
    items: flag('10000'),
    customers: flag('300'),
    profile: { type: 'string' },
  },
})
const { rounds, ms, report } = startBenchmark(values)
const option = (name: 'warehouses' | 'items' | 'customers' | 'warm-up'): number =>
  numberOption(`--${name}`, values[name])
const scale = { warehouses: option('warehouses'), items: option('items'), customers: option('customers') }
const callerCounts = numberList('--callers', values.callers)
const initial = initialRows(scale, createSimRandom('rows'))
const committed = new Map<Store, Kind[]>()

/** Every store draws the same sequence of transactions. */
function contenders(callers: number, seed: string): Contender[] {
  return [...committed].map(([store, kinds]) => {
    const random = createSimRandom(seed)
    const run: Contender['run'] = async (extent) => {
      let attempts = 0
      const outcome = await runCallers(callers, extent, async (caller) => {
        const { kind, body } = drawTransaction(scale, random, caller)
        try {
          await store.transaction((table) => {
            attempts += 1
            return body(table)
          })
          kinds.push(kind)
        } catch (error) {
          if (error !== UNKNOWN_ITEM) throw error
        }
      })
      return { ...outcome, figures: { attempts: attempts / outcome.latenciesMs.length } }
    }
    return { name: store.name, server: store.server, resizePool: store.resizePool, run }
  })
}

await using running = new AsyncDisposableStack()
committed.set(await holdfastStore(running, values.profile), [])
committed.set(await postgresStore(running, Math.max(WARM_UP_CALLERS, ...callerCounts)), [])
for (const store of committed.keys()) {
  console.error(`loading ${store.name}`)
  for (const table of TABLE_NAMES) await store.load(table, initial[table])
}
await warmUp(contenders(WARM_UP_CALLERS, 'warm-up'), option('warm-up'))
const results: Record<string, StoreRounds> = {}
for (const callers of callerCounts) {
  const load = `Callers: ${callers}`
  results[load] = await compare(load, contenders(callers, load), { callers, rounds, ms })
}
for (const [store, kinds] of committed) {
  const tables: Record<string, unknown> = {}
  for (const table of TABLE_NAMES) tables[table] = await store.dump(table)
  checkConsistency(store.name, initial, tables as Contents, kinds)
  console.error(`${store.name} is consistent after ${kinds.length} transactions`)
}
report('order-entry', results)
