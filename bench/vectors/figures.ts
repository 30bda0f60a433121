/** The results of a vector run, and their conversion to a comparison. */
import type { StoreRounds } from '../reports/rounds.ts'
import type { Comparison, RunRecord } from '../results.ts'
import { PERCENTS, type Scope } from './data-set.ts'
import type { SearchCost } from './store-task.ts'
import type { StoreName } from './stores.ts'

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
  /** The duration of a round. */
  readonly seconds?: number
  readonly stores: Partial<Record<StoreName, StoreOutcome>>
}

/** The highest target that every sweep reaches. */
export function commonTarget(sweeps: readonly (readonly SweepPoint[])[]): number {
  return (
    RECALL_TARGETS.find((target) => sweeps.every((sweep) => sweep.some(({ recall }) => recall >= target))) ??
    0
  )
}

export function figuresOf(run: VectorRun, store: StoreName): StoreFigures | undefined {
  const outcome = run.stores[store]
  return outcome === undefined || 'failure' in outcome ? undefined : outcome
}

/** The searches of one client as a comparison, whose loads are the scopes. Its method names the lowest recall target. */
export function searchComparison({
  stores,
  rows: _rows,
  timeoutSeconds: _timeout,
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
