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
import type { Figures, StoreRounds } from '../reports/rounds.ts'
import { commonFlags, flag, startBenchmark } from '../runner/benchmark.ts'
import { DATA_SETS, type DataSet, prepareVectors, QUERIES, WIDE_SETS } from './data-set.ts'
import { readTruth, recallOf } from './ground-truth.ts'
import { RunningStore } from './running-store.ts'
import { CLIENTS_MAX, EFFORTS } from './store.ts'
import { isLibrary, STORES, type StoreName } from './stores.ts'
import { FORMS, INDEXINGS, TENANT_PERCENTS, type TenantFilter } from './tenant-filters.ts'
import { WITHOUT_INDEX } from './tenant-report.ts'

const SETS = { ...WIDE_SETS, 'text-50k': DATA_SETS['text-50k'], 'fashion-mnist': DATA_SETS['fashion-mnist'] }
const NAMES = ['library', 'zvec', 'connect', 'pgvector'] as const
const PEERS: readonly StoreName[] = ['zvec', 'pgvector']
const RECALL_MIN = 0.99
const BUILD_MS_MAX = 4 * 3_600_000

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    ...commonFlags(3, 0.5),
    only: flag(NAMES.join()),
    percents: flag(TENANT_PERCENTS.join()),
    forms: flag(FORMS.join()),
    indexing: flag(INDEXINGS.join()),
    'zvec-indexing': flag(INDEXINGS.join()),
    callers: flag(`1,${CLIENTS_MAX}`),
    'warm-up': flag('2000'),
    rows: { type: 'string' },
    prepare: { type: 'boolean', default: false },
  },
})
const { rounds, ms: measureMs, report } = startBenchmark(values)
const only = choose('--only', values.only, NAMES)
const callers = choose('--callers', values.callers, ['1', String(CLIENTS_MAX)]).map(Number)
const warmUpSearches = numberOption('--warm-up', values['warm-up'])
const ownIndexings = choose('--indexing', values.indexing, INDEXINGS)
const zvecIndexings = choose('--zvec-indexing', values['zvec-indexing'], INDEXINGS)
const filters = choose('--percents', values.percents, TENANT_PERCENTS).flatMap((percent) =>
  choose('--forms', values.forms, FORMS).map((form) => ({ percent, form })),
)

/** One store with one filter. `figures` has the rounds of each number of callers. */
type Entry = {
  readonly store: RunningStore
  readonly scope: TenantFilter
  readonly effort: number | null
  readonly recall: number
  readonly figures: Figures[][]
}

function titleOf({ store, scope }: Pick<Entry, 'store' | 'scope'>): string {
  return STORES[store.name].title + (scope.indexing === 'indexed' ? '' : WITHOUT_INDEX)
}

/** Without its index, pgvector misses the recall of the narrowest filter at every `ef`, and takes minutes to show that. */
function indexingsOf({ name }: RunningStore): readonly TenantFilter['indexing'][] {
  if (name === 'pgvector') return ['indexed']
  return name === 'zvec' ? zvecIndexings : ownIndexings
}

function isHoldfast({ name }: RunningStore): boolean {
  return name === 'library' || name === 'connect'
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
  const what = `${scope.percent}%, ${scope.form}, ${titleOf({ store, scope })}`
  console.error(`${what}: recall ${recall.toFixed(4)} with ef ${effort ?? 'default'}`)
  if (recall < RECALL_MIN && isHoldfast(store)) process.exitCode = 1
  return { store, scope, effort, recall, figures: callers.map(() => []) }
}

async function measure({ store, scope, effort }: Entry, clients: number): Promise<Figures> {
  const { cost } = await store.search({ effort, scope, clients, measureMs, searchesMin: 1 })
  // The CPU time of a library is that of the searching process, which is known more precisely than a server's.
  return { perSecond: cost.perSecond, serverUs: isLibrary(store.name) ? cost.clientCpuUs : cost.cpuUs }
}

async function compare(name: string, data: DataSet, stores: readonly RunningStore[]): Promise<void> {
  for (const store of stores) await store.reuse(BUILD_MS_MAX)
  const loads: Record<string, StoreRounds> = {}
  const calibrated: Entry[] = []
  for (const filter of filters) {
    const entries: Entry[] = []
    for (const store of stores)
      for (const indexing of indexingsOf(store))
        entries.push(await calibrate(store, data, { ...filter, indexing }))
    for (let round = 0; round < rounds; round++)
      // A store's compiler and garbage collector can run into the next turn, so no store always follows the same one.
      for (const [at, clients] of callers.entries())
        for (const entry of round % 2 === 0 ? entries : entries.toReversed())
          entry.figures[at]?.push(await measure(entry, clients))
    for (const [at, count] of callers.entries())
      loads[`${filter.percent}%, ${filter.form}, ${count === 1 ? 'one caller' : `${count} callers`}`] =
        Object.fromEntries(entries.map((entry) => [titleOf(entry), entry.figures[at] ?? []]))
    calibrated.push(...entries)
  }
  const recalls = [...Map.groupBy(calibrated, ({ store }) => STORES[store.name].title)].map(
    ([title, entries]) => `${Math.min(...entries.map(({ recall }) => recall)).toFixed(4)} for ${title}`,
  )
  const method = `${rounds} rounds of ${measureMs / 1_000} s on ${data.rows.toLocaleString('en-US')} rows`
  report(
    `vectors-tenants-${name}`,
    loads,
    `${method}, with a lowest recall of ${recalls.join(', ')}`,
    stores.filter(isHoldfast).map((store) => store.name),
  )
}

const setNames = Object.keys(SETS) as (keyof typeof SETS)[]
for (const name of choose('data set', positionals.join() || 'wide-50k', setNames)) {
  const rows = Math.min(SETS[name].rows, numberOption('--rows', values.rows ?? String(SETS[name].rows)))
  const data = { ...SETS[name], rows, hasTenants: true }
  await prepareVectors(data)
  for (const filter of filters) readTruth(data, { ...filter, indexing: 'indexed' })
  const stores = only.map((store) => new RunningStore(store, data, undefined))
  try {
    for (const store of stores) await store.buildOnce(BUILD_MS_MAX)
    if (!values.prepare) await compare(name, data, stores)
  } finally {
    for (const store of stores) await store.destroy()
  }
}
