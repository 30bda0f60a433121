/**
 * Compares searches within one tenant's rows; bench/vectors.md lists the flags. Every store has the filtered field with and without an
 * index, and each search names another tenant.
 *
 * Holdfast searches with its default settings, and the run fails if its recall is below 0.99. A peer gets the lowest `ef` that reaches
 * that recall, if its default does not. The stores take turns in each round, and a ratio compares figures of the same round.
 */
import { parseArgs } from 'node:util'
import { numberOption } from '../../tools/number-option.ts'
import { choose } from '../choose.ts'
import { DASH, ratioSpread, short, table } from '../reports/markdown.ts'
import { medianOf, ratioByRound } from '../reports/rounds.ts'
import { DATA_SETS, type DataSet, prepareVectors, QUERIES, WIDE_SETS } from './data-set.ts'
import { readTruth, recallOf } from './ground-truth.ts'
import { RunningStore } from './running-store.ts'
import { CLIENTS_MAX, EFFORTS } from './store.ts'
import type { SearchCost } from './store-task.ts'
import { isLibrary, STORES, type StoreName } from './stores.ts'
import { FORMS, INDEXINGS, TENANT_PERCENTS, type TenantFilter } from './tenant-filters.ts'

const SETS = { ...WIDE_SETS, 'text-50k': DATA_SETS['text-50k'], 'fashion-mnist': DATA_SETS['fashion-mnist'] }
const NAMES = ['library', 'released-library', 'zvec', 'connect', 'released-connect', 'pgvector'] as const
const PEERS: readonly StoreName[] = ['zvec', 'pgvector']
const RECALL_MIN = 0.99
const BUILD_MS_MAX = 4 * 3_600_000

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: 'string', default: NAMES.join() },
    percents: { type: 'string', default: TENANT_PERCENTS.join() },
    forms: { type: 'string', default: FORMS.join() },
    indexing: { type: 'string', default: INDEXINGS.join() },
    callers: { type: 'string', default: `1,${CLIENTS_MAX}` },
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '0.5' },
    'warm-up': { type: 'string', default: '2000' },
    rows: { type: 'string' },
    prepare: { type: 'boolean', default: false },
  },
})
const only = choose('--only', values.only, NAMES)
const callers = choose('--callers', values.callers, ['1', String(CLIENTS_MAX)]).map(Number)
const rounds = numberOption('--rounds', values.rounds)
const measureMs = numberOption('--seconds', values.seconds) * 1_000
const warmUpSearches = numberOption('--warm-up', values['warm-up'])
const filters = choose('--percents', values.percents, TENANT_PERCENTS).flatMap((percent) =>
  choose('--forms', values.forms, FORMS).flatMap((form) =>
    choose('--indexing', values.indexing, INDEXINGS).map((indexing) => ({ percent, form, indexing })),
  ),
)

/** One store with one filter. `costs` has the rounds of each number of callers. */
type Entry = {
  readonly store: RunningStore
  readonly effort: number | null
  readonly recall: number
  readonly costs: SearchCost[][]
}

async function calibrate(store: RunningStore, data: DataSet, scope: TenantFilter): Promise<Entry> {
  const isPeer = PEERS.includes(store.name)
  const searches = { scope, clients: 1, measureMs: 0 }
  // Holdfast builds its caches and codes in the background after the first searches, and V8 optimises a function after many calls.
  await store.search({ ...searches, effort: null, searchesMin: isPeer ? 1 : warmUpSearches })
  const truth = readTruth(data, scope)
  const recallAt = async (effort: number | null): Promise<number> =>
    recallOf(truth, (await store.search({ ...searches, effort, searchesMin: QUERIES })).answers, scope)
  let [effort, recall]: [number | null, number] = [null, await recallAt(null)]
  for (const higher of isPeer ? EFFORTS : []) {
    if (recall >= RECALL_MIN) break
    effort = higher
    recall = await recallAt(higher)
  }
  if (recall < RECALL_MIN && (store.name === 'library' || store.name === 'connect')) process.exitCode = 1
  return { store, effort, recall, costs: callers.map(() => []) }
}

/** The CPU time of a library is that of the searching process, which is known more precisely than a server's. */
function cpuUsOf({ store, costs }: Entry, at: number): number[] {
  return (costs[at] ?? []).map((cost) => (isLibrary(store.name) ? cost.clientCpuUs : cost.cpuUs))
}

function printRows(entries: readonly Entry[], { percent, form, indexing }: TenantFilter): void {
  for (const [at, count] of callers.entries())
    for (const entry of entries) {
      const { store, effort, recall } = entry
      const ours = entries.find((one) => one.store.name === (isLibrary(store.name) ? 'library' : 'connect'))
      const rates = ({ costs }: Entry): number[] => (costs[at] ?? []).map(({ perSecond }) => perSecond)
      const ratio = (figures: (one: Entry) => number[]): string =>
        ours === undefined || ours === entry ? DASH : ratioSpread(ratioByRound(figures(ours), figures(entry)))
      const cells = [
        `${percent}%, ${form}, ${indexing}`,
        count,
        STORES[store.name].title,
        effort ?? 'default',
        recall.toFixed(4),
        short(medianOf(rates(entry))),
        ratio(rates),
        short(medianOf(cpuUsOf(entry, at))),
        ratio((one) => cpuUsOf(one, at)),
      ]
      console.log(`| ${cells.join(' | ')} |`)
    }
}

async function compare(data: DataSet, stores: readonly RunningStore[]): Promise<void> {
  for (const store of stores) await store.reuse(BUILD_MS_MAX)
  const figures = ['Searches/s', 'Holdfast ÷ this', 'CPU time, µs', 'Holdfast ÷ this']
  console.log(`\n${data.title}: ${data.rows} rows of ${data.dimension} dimensions\n`)
  process.stdout.write(table(['Filter', 'Callers', 'Store', '`ef`', 'Recall', ...figures], []))
  for (const scope of filters) {
    const entries: Entry[] = []
    for (const store of stores) entries.push(await calibrate(store, data, scope))
    for (let round = 0; round < rounds; round++)
      // A store's compiler and garbage collector can run into the next turn, so no store always follows the same one.
      for (const [at, clients] of callers.entries())
        for (const { store, effort, costs } of round % 2 === 0 ? entries : entries.toReversed())
          costs[at]?.push((await store.search({ effort, scope, clients, measureMs, searchesMin: 1 })).cost)
    printRows(entries, scope)
  }
}

const setNames = Object.keys(SETS) as (keyof typeof SETS)[]
for (const name of choose('data set', positionals.join() || 'wide-50k', setNames)) {
  const rows = Math.min(SETS[name].rows, numberOption('--rows', values.rows ?? String(SETS[name].rows)))
  const data = { ...SETS[name], rows, hasTenants: true }
  await prepareVectors(data)
  for (const scope of filters) readTruth(data, scope)
  const stores = only.map((store) => new RunningStore(store, data, undefined))
  try {
    for (const store of stores) await store.buildOnce(BUILD_MS_MAX)
    if (!values.prepare) await compare(data, stores)
  } finally {
    for (const store of stores) await store.destroy()
  }
}
