/** The results of a vector run, and the ratios between its stores. A ratio never combines two runs or two recall targets. */

import { LATEST_RELEASE } from '../../tools/previous-release.ts'
import { type StoreRounds, type Summary, summarize } from '../reports/rounds.ts'
import type { Comparison, RunRecord } from '../results.ts'
import { type DataSetName, PERCENTS, type Scope } from './data-set.ts'
import type { SearchCost } from './store-task.ts'
import { STORES, type StoreName } from './stores.ts'

const RECALL_TARGETS = [0.99, 0.98, 0.95, 0.9, 0.8, 0] as const

export type BuildFigures = {
  /** From the first insert until the store reports every row as indexed. */
  readonly seconds: number
  readonly cpuSeconds: number
  /** How long the store stayed busy after the build and after its restart. */
  readonly backgroundSeconds: number
  /** From starting the store's process until it can search its complete index. */
  readonly restartSeconds: number
}

export type SweepPoint = SearchCost & { readonly effort: number; readonly recall: number }

export type SearchFigures = {
  /** With one client, by rising effort. */
  readonly sweep: readonly SweepPoint[]
  /** With one client and no `ef`. */
  readonly defaults?: Omit<SweepPoint, 'effort'>
  /** The recall target at which the rounds ran, with the lowest effort of the sweep that reaches it. */
  readonly target: number
  readonly rounds: { readonly one: SearchCost; readonly eight: SearchCost }[]
}

export type StoreFigures = Partial<Record<Scope, SearchFigures>> & {
  /** Null if the run reused an earlier build. */
  readonly build: BuildFigures | null
  memoryMib: number
}

export type StoreOutcome = StoreFigures | { readonly failure: 'timeout' | 'error' }

export type VectorRun = RunRecord & {
  readonly rows: number
  readonly timeoutSeconds: number
  /** The release of the stores `released` and `released-*`, if the run has any. */
  readonly released?: string
  /** The duration of a round. */
  readonly seconds?: number
  readonly stores: Partial<Record<StoreName, StoreOutcome>>
}

export type VectorResults = Readonly<Record<DataSetName, readonly VectorRun[]>>

export type Measure = 'rateOne' | 'rateEight' | 'cpuUs' | 'buildSeconds' | 'memoryMib'

/** The highest target that every sweep reaches. */
export function commonTarget(sweeps: readonly (readonly SweepPoint[])[]): number {
  return (
    RECALL_TARGETS.find((target) => sweeps.every((sweep) => sweep.some(({ recall }) => recall >= target))) ??
    0
  )
}

/** The newest run that has all of these stores. */
export function runWith(runs: readonly VectorRun[], ...stores: readonly StoreName[]): VectorRun | undefined {
  return runs.findLast((run) => stores.every((store) => store in run.stores))
}

/** A run that reuses earlier builds has no build or restart times. */
export function runsMeasuring(runs: readonly VectorRun[], measure: Measure): readonly VectorRun[] {
  const isReused = ({ stores }: VectorRun) =>
    Object.values(stores).some((one) => 'build' in one && one.build === null)
  return measure === 'buildSeconds' ? runs.filter((run) => !isReused(run)) : runs
}

export function figuresOf(run: VectorRun | undefined, store: StoreName): StoreFigures | undefined {
  const outcome = run?.stores[store]
  return outcome === undefined || 'failure' in outcome ? undefined : outcome
}

export function targetOf(run: VectorRun | undefined, store: StoreName, scope: Scope): number | null {
  return figuresOf(run, store)?.[scope]?.target ?? null
}

/** From the newest run of the store. */
export function defaultsOf(
  runs: readonly VectorRun[],
  store: StoreName,
  scope: Scope,
): SearchFigures['defaults'] {
  return figuresOf(runWith(runs, store), store)?.[scope]?.defaults
}

/** Why the newest run of a store has no figures; null if it has them, or if there is no such run. */
export function failureOf(runs: readonly VectorRun[], store: StoreName): string | null {
  const run = runWith(runs, store)
  const outcome = run?.stores[store]
  if (run === undefined || outcome === undefined || !('failure' in outcome)) return null
  return outcome.failure === 'timeout' ? `timeout (${run.timeoutSeconds} s)` : 'failed'
}

/** The median of the rounds, or null if it was not measured. */
export function medianOf(
  runs: readonly VectorRun[],
  store: StoreName,
  scope: Scope,
  measure: Measure,
): number | null {
  const values = samples(figuresOf(runWith(runsMeasuring(runs, measure), store), store), scope, measure)
  return values.length === 0 ? null : summarize(values).median
}

/** Summarises the ratios within each round. */
export function ratioOf(
  runs: readonly VectorRun[],
  store: StoreName,
  peer: StoreName,
  scope: Scope,
  measure: Measure,
): Summary | null {
  const run = runWith(runsMeasuring(runs, measure), store, peer)
  const ours = samples(figuresOf(run, store), scope, measure)
  const theirs = samples(figuresOf(run, peer), scope, measure)
  const ratios = ours.slice(0, theirs.length).map((value, round) => value / (theirs[round] as number))
  return ratios.length === 0 ? null : summarize(ratios)
}

/** The searches of one client as a comparison, whose loads are the scopes. Its method names the lowest recall target. */
export function searchComparison({
  stores,
  rows: _rows,
  timeoutSeconds: _timeout,
  released: _released,
  seconds,
  ...record
}: VectorRun): Comparison {
  const loads: Record<string, StoreRounds> = {}
  let [recall, rounds] = [1, 0]
  for (const [store, outcome] of Object.entries(stores))
    for (const scope of Object.keys(PERCENTS) as Scope[]) {
      const figures = 'failure' in outcome ? undefined : outcome[scope]
      if (figures === undefined) continue
      loads[scope] = {
        ...loads[scope],
        [store]: figures.rounds.map(({ one }) => ({ perSecond: one.perSecond })),
      }
      recall = Math.min(recall, figures.target)
      rounds = figures.rounds.length
    }
  return {
    ...record,
    loads,
    method: `${rounds} rounds of ${seconds} s, one caller, a recall of at least ${recall}`,
  }
}

function samples(figures: StoreFigures | undefined, scope: Scope, measure: Measure): readonly number[] {
  if (figures === undefined) return []
  if (measure === 'buildSeconds')
    return scope === 'all' && figures.build !== null ? [figures.build.seconds] : []
  if (measure === 'memoryMib') return scope === 'all' ? [figures.memoryMib] : []
  return (figures[scope]?.rounds ?? []).map(
    ({ one, eight }) => ({ rateOne: one.perSecond, rateEight: eight.perSecond, cpuUs: one.cpuUs })[measure],
  )
}

/** A store's name in a report. Saved results name the release that they measured, which may no longer be the previous one. */
export function titleOf(results: VectorResults, store: StoreName): string {
  const released = runWith(Object.values(results).flat(), store)?.released
  return STORES[store].title.replace(LATEST_RELEASE.name, released ?? LATEST_RELEASE.name)
}
