/**
 * Compares Holdfast with other vector stores on one data set; bench/vectors.md lists the flags.
 *
 * Each store builds its index alone and is swept for recall. The stores then take turns, round by round, at the highest
 * recall target that all servers, or all libraries, reach. Each round is printed, and saved with `--results`. A store that fails or
 * misses the build timeout is recorded as such, and the others continue.
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { numberOption } from '../../tools/number-option.ts'
import { choose } from '../choose.ts'
import { saveRun, startRun } from '../results.ts'
import {
  DATA_SET_NAMES,
  DATA_SETS,
  type DataSet,
  type DataSetName,
  PERCENTS,
  prepareVectors,
  QUERIES,
  rawMib,
  type Scope,
  scopesOf,
} from './data-set.ts'
import {
  type BuildFigures,
  commonTarget,
  figuresOf,
  type SearchFigures,
  type StoreFigures,
  type SweepPoint,
  type VectorRun,
} from './figures.ts'
import { readTruth, recallOf } from './ground-truth.ts'
import { RunningStore } from './running-store.ts'
import { CLIENTS_MAX, EFFORTS } from './store.ts'
import { BuildTimeout } from './store-client.ts'
import type { SearchCost } from './store-task.ts'
import { isLibrary, STORE_NAMES, STORES, type Store, type StoreName } from './stores.ts'

const SWEEP_RECALL_MAX = 0.997
/** A store this slow at the lowest effort is dominated by fixed costs, so its sweep skips every other step. */
const SLOW_PER_SECOND = 50

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: 'string', default: STORE_NAMES.join(',') },
    scopes: { type: 'string', default: Object.keys(PERCENTS).join() },
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '1' },
    'warm-up': { type: 'string' },
    timeout: { type: 'string', default: '900' },
    rows: { type: 'string' },
    prepare: { type: 'boolean', default: false },
    reuse: { type: 'boolean', default: false },
    'default-ef': { type: 'boolean', default: false },
    profile: { type: 'string' },
    results: { type: 'string' },
  },
})
const only = choose('--only', values.only, STORE_NAMES)
const rounds = numberOption('--rounds', values.rounds)
const measureMs = numberOption('--seconds', values.seconds) * 1_000
const warmUpSearches = values['warm-up'] === undefined ? 0 : numberOption('--warm-up', values['warm-up'])
const timeoutSeconds = numberOption('--timeout', values.timeout)
const scopes = choose('--scopes', values.scopes, Object.keys(PERCENTS) as Scope[])
const chosenScopes = (data: DataSet): Scope[] => scopesOf(data).filter((scope) => scopes.includes(scope))

type Sweep = Required<Pick<SearchFigures, 'sweep' | 'defaults'>>

type Started = { readonly store: RunningStore; readonly build: BuildFigures | null }
type Swept = Started & { readonly sweeps: Partial<Record<Scope, Sweep>> }

/** Adds the stores whose servers these search. An added store builds its index, but is not measured. */
function withHosts(names: readonly StoreName[]): StoreName[] {
  const hosts = names.map((name) => (STORES[name] as Store).guestOf)
  return STORE_NAMES.filter((name) => names.includes(name) || hosts.some((host) => host === name))
}

async function compare(name: DataSetName, data: DataSet): Promise<void> {
  const run: VectorRun = {
    ...startRun(values.reuse ? only : [...only, 'builds']),
    rows: data.rows,
    timeoutSeconds,
    seconds: measureMs / 1_000,
    stores: {},
  }
  const stores = withHosts(only).map((store) => new RunningStore(store, data, values.profile))
  try {
    const started: Started[] = []
    const swept: Swept[] = []
    for (const store of stores) {
      try {
        const build = await buildOrJoin(store, data, started)
        started.push({ store, build })
        if (only.includes(store.name)) swept.push({ store, build, sweeps: await sweepScopes(store, data) })
      } catch (error) {
        const isTimeout = error instanceof BuildTimeout
        run.stores[store.name] = { failure: isTimeout ? 'timeout' : 'error' }
        console.error(`${store.name}:`, isTimeout ? error.message : error)
        if (!isTimeout) process.exitCode = 1
        await store.destroy()
      }
    }
    for (const { store, build } of swept) {
      const figures: StoreFigures = { build, memoryMib: store.memoryMib() }
      for (const scope of chosenScopes(data)) figures[scope] = planRounds(swept, store, scope)
      run.stores[store.name] = figures
    }
    for (const scope of chosenScopes(data)) for (const { store } of swept) await warmUp(run, store, scope)
    for (let round = 1; round <= rounds; round++) {
      // A store's compiler and garbage collector can run into the next turn, so no store always follows the same one.
      const order = round % 2 === 1 ? swept : swept.toReversed()
      for (const scope of chosenScopes(data))
        for (const { store } of order) await measureRound(run, store, scope)
      if (values.results !== undefined)
        say(`saved round ${round} in ${saveRun(values.results, `vectors-${name}`, run)}`)
    }
  } finally {
    for (const store of stores) await store.destroy()
  }
}

async function buildOrJoin(
  store: RunningStore,
  data: DataSet,
  earlier: readonly Started[],
): Promise<BuildFigures | null> {
  const { guestOf }: Store = STORES[store.name]
  if (guestOf !== undefined) {
    const host =
      earlier.find((one) => one.store.name === guestOf) ?? assert.fail(`${store.name} needs ${guestOf}`)
    await store.join(host.store)
    return host.build
  }
  if (values.reuse) {
    await store.reuse(timeoutSeconds * 1_000)
    return null
  }
  say(`${store.name}: loading ${data.rows} rows of ${data.title}`)
  const build = await store.build(timeoutSeconds * 1_000)
  say(
    `${store.name}: loaded and indexed in ${build.seconds.toFixed(1)} s, with ${build.cpuSeconds.toFixed(1)} s of CPU time; then busy for ${build.backgroundSeconds} s; restarted in ${build.restartSeconds.toFixed(1)} s`,
  )
  return build
}

async function sweepScopes(store: RunningStore, data: DataSet): Promise<Swept['sweeps']> {
  const sweeps: Swept['sweeps'] = {}
  for (const scope of chosenScopes(data)) sweeps[scope] = await sweep(store, data, scope)
  say(`${store.name}: ${store.memoryMib().toFixed(0)} MiB for ${rawMib(data).toFixed(0)} MiB of vectors`)
  return sweeps
}

async function sweep(store: RunningStore, data: DataSet, scope: Scope): Promise<Sweep> {
  const truth = readTruth(data, scope)
  // Warms up the caches and the JIT compilers of client and store.
  const warmUpMs = (scope === 'all' ? 4 : 1) * measureMs
  await store.search({
    effort: EFFORTS[0],
    scope,
    clients: CLIENTS_MAX,
    measureMs: warmUpMs,
    searchesMin: 1,
  })
  const measure = async (effort: number | null): Promise<Sweep['defaults']> => {
    const { cost, answers } = await store.search({
      effort,
      scope,
      clients: 1,
      measureMs: measureMs / 2,
      searchesMin: QUERIES,
    })
    const recall = recallOf(truth, answers, scope)
    say(`${store.name}, ${scope}, ef ${effort ?? 'default'}: recall ${recall.toFixed(4)}, ${describe(cost)}`)
    return { recall, ...cost }
  }
  const points: SweepPoint[] = []
  for (const [at, effort] of EFFORTS.entries()) {
    if (at % 2 === 1 && (points[0]?.perSecond ?? 0) < SLOW_PER_SECOND) continue
    const { recall, ...cost } = await measure(effort)
    points.push({ effort, recall, ...cost })
    if (recall >= SWEEP_RECALL_MAX || points.filter((point) => point.recall >= 0.99).length > 2) break
  }
  return { sweep: points, defaults: await measure(null) }
}

function planRounds(swept: readonly Swept[], { name }: RunningStore, scope: Scope): SearchFigures {
  const group = swept.filter(({ store }) => isLibrary(store.name) === isLibrary(name))
  const own = group.find(({ store }) => store.name === name)?.sweeps[scope] ?? assert.fail()
  return { ...own, target: commonTarget(group.map(({ sweeps }) => sweeps[scope]?.sweep ?? [])), rounds: [] }
}

function effortOf({ sweep: points, target }: SearchFigures): number | null {
  return values['default-ef'] ? null : (points.find(({ recall }) => recall >= target) ?? assert.fail()).effort
}

/** V8 optimises a function after a number of calls, so every store gets the same number of searches, however long they take. */
async function warmUp(run: VectorRun, store: RunningStore, scope: Scope): Promise<void> {
  if (warmUpSearches === 0) return
  const effort = effortOf(figuresOf(run, store.name)?.[scope] ?? assert.fail())
  await store.search({ effort, scope, clients: 1, measureMs: 0, searchesMin: warmUpSearches })
}

async function measureRound(run: VectorRun, store: RunningStore, scope: Scope): Promise<void> {
  const figures = figuresOf(run, store.name) ?? assert.fail()
  const planned = figures[scope] ?? assert.fail()
  const { target, rounds: measured } = planned
  const searches = { effort: effortOf(planned), scope, measureMs, searchesMin: 1 }
  const one = (await store.search({ ...searches, clients: 1 })).cost
  const eight = (await store.search({ ...searches, clients: CLIENTS_MAX })).cost
  measured.push({ one, eight })
  figures.memoryMib = store.memoryMib()
  say(`${store.name}, ${scope}, recall ≥ ${target}: ${describe(one)}; eight clients: ${describe(eight)}`)
}

function describe({ perSecond, cpuUs, clientCpuUs }: SearchCost): string {
  return `${perSecond.toFixed(0)}/s, ${cpuUs.toFixed(0)} µs of CPU time (client ${clientCpuUs.toFixed(0)})`
}

function say(text: string): void {
  console.error(`[${process.uptime().toFixed(0).padStart(4)} s] ${text}`)
}

for (const name of choose('data set', positionals.join(',') || DATA_SET_NAMES.join(','), DATA_SET_NAMES)) {
  const whole = DATA_SETS[name]
  const data = {
    ...whole,
    rows: Math.min(whole.rows, numberOption('--rows', values.rows ?? String(whole.rows))),
  }
  say(`preparing ${data.title}`)
  await prepareVectors(data)
  for (const storeName of values.reuse ? only : []) {
    const store = new RunningStore(storeName, data, undefined)
    try {
      await store.buildOnce(timeoutSeconds * 1_000)
    } finally {
      await store.destroy()
    }
  }
  for (const scope of chosenScopes(data)) readTruth(data, scope)
  if (!values.prepare) await compare(name, data)
}
