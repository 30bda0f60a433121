/** The targets for vector search. Those against a peer apply to Fashion-MNIST and to the million rows. */
import type { Bound, Target } from '../targets.ts'
import { DATA_SETS, type DataSetName, rawMib } from './data-set.ts'
import {
  failureOf,
  type Measure,
  medianOf,
  ratioOf,
  runWith,
  type Scope,
  targetOf,
  type VectorResults,
} from './figures.ts'
import type { StoreName } from './stores.ts'

type Comparison = readonly [
  what: string,
  store: StoreName,
  peer: StoreName,
  scope: Scope,
  measure: Measure,
  bound: Bound,
]

const COMPARISONS: readonly Comparison[] = [
  ['CPU time per search ÷ pgvector', 'holdfast', 'pgvector', 'all', 'cpuUs', ['≤', 0.5]],
  ['CPU time per filtered search ÷ pgvector', 'holdfast', 'pgvector', 'filtered', 'cpuUs', ['≤', 0.5]],
  ['Load and index time ÷ pgvector', 'holdfast', 'pgvector', 'all', 'buildSeconds', ['≤', 1]],
  ['Library: searches/s ÷ zvec', 'library', 'zvec', 'all', 'rateOne', ['≥', 1]],
]

export function vectorTargets(results: VectorResults): readonly Target[] {
  return [
    ...COMPARISONS.flatMap((comparison) =>
      (['fashion-mnist', '1m'] as const)
        .filter((name) => comparison[3] === 'all' || DATA_SETS[name].hasFilter)
        .map((name) => compare(results, name, comparison)),
    ),
    growth(results, '10k', '100k'),
    growth(results, '100k', '1m'),
    memory(results),
  ]
}

function compare(
  results: VectorResults,
  name: DataSetName,
  [what, store, peer, scope, measure, bound]: Comparison,
): Target {
  const run = runWith(results[name], store, peer)
  const note = measure === 'buildSeconds' ? '' : recallNote(targetOf(run, store, scope))
  return {
    what: `${what}, ${DATA_SETS[name].title}${note}`,
    bound,
    measured: ratioOf(results[name], store, peer, scope, measure),
    ...failureIn(results, name, store),
  }
}

/** The two sizes come from separate runs, so they are compared by CPU time, and only at the same recall target. */
function growth(results: VectorResults, from: DataSetName, to: DataSetName): Target {
  const cpuUs = (name: DataSetName): number | null => medianOf(results[name], 'holdfast', 'all', 'cpuUs')
  const target = (name: DataSetName): number | null =>
    targetOf(runWith(results[name], 'holdfast'), 'holdfast', 'all')
  const [small, large] = [cpuUs(from), cpuUs(to)]
  const isComparable = small !== null && large !== null && target(from) === target(to)
  return {
    what: `CPU time per search, ${DATA_SETS[to].title} ÷ ${DATA_SETS[from].title}${recallNote(target(to))}`,
    bound: ['≤', 2],
    measured: isComparable ? large / small : null,
    ...failureIn(results, to, 'holdfast'),
  }
}

function memory(results: VectorResults): Target {
  const mib = medianOf(results['1m'], 'holdfast', 'all', 'memoryMib')
  const measured = mib === null ? null : mib / rawMib(DATA_SETS['1m'])
  return {
    what: 'RSS ÷ raw vectors, Clustered 1M',
    bound: ['≤', 1.7],
    measured,
    ...failureIn(results, '1m', 'holdfast'),
  }
}

function recallNote(target: number | null): string {
  return target === null || target >= 0.99 ? '' : ` (recall only ≥ ${target})`
}

function failureIn(results: VectorResults, name: DataSetName, store: StoreName): Pick<Target, 'failure'> {
  const failure = failureOf(results[name], store)
  return failure === null ? {} : { failure }
}
