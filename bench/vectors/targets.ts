/** The targets for vector search, with one client. Ratios are at a recall of 0.99. */
import type { Bound, Target } from '../reports/targets.ts'
import { DATA_SETS, type DataSetName, type Scope } from './data-set.ts'
import {
  defaultsOf,
  failureOf,
  type Measure,
  ratioOf,
  runWith,
  targetOf,
  type VectorResults,
} from './figures.ts'
import { columnsOf } from './report.ts'
import type { StoreName } from './stores.ts'

type Comparison = {
  readonly what: string
  readonly stores: readonly [store: StoreName, peer: StoreName]
  readonly scope: Scope
  readonly measure: Measure
  readonly bound: Bound
  readonly dataSets: readonly DataSetName[]
}

const CONNECT = {
  what: '`connect()`: searches/s ÷ pgvector',
  stores: ['connect', 'pgvector'],
  scope: 'all',
  measure: 'rateOne',
  bound: ['≥', 1],
  dataSets: ['fashion-mnist'],
} as const satisfies Comparison

const OPEN = {
  ...CONNECT,
  what: '`open()`: searches/s ÷ zvec',
  stores: ['library', 'zvec'],
  bound: ['≥', 1.5],
  dataSets: ['text'],
} as const satisfies Comparison

const COMPARISONS: readonly Comparison[] = [
  CONNECT,
  { ...CONNECT, what: '`connect()`: filtered searches/s ÷ pgvector', scope: 'filtered' },
  { ...CONNECT, bound: ['≥', 1.5], dataSets: ['text', '100k', '1m'] },
  { ...OPEN, bound: ['≥', 1], dataSets: ['fashion-mnist', '10k', '100k', '1m'] },
  OPEN,
  { ...OPEN, what: '`open()`: filtered searches/s ÷ zvec', scope: 'filtered' },
]

export function vectorTargets(results: VectorResults): readonly Target[] {
  const recalls = columnsOf(results).map(
    ({ title, runs, scope }): Target => ({
      what: `\`open()\`: recall with the default \`ef\`, ${title}`,
      bound: ['≥', 0.98],
      measured: defaultsOf(runs, 'library', scope)?.recall ?? null,
    }),
  )
  const ratios = COMPARISONS.flatMap((comparison) =>
    comparison.dataSets.map((name) => compare(results, name, comparison)),
  )
  return [...recalls, ...ratios]
}

function compare(
  results: VectorResults,
  name: DataSetName,
  { what, stores: [store, peer], scope, measure, bound }: Comparison,
): Target {
  const runs = results[name]
  const recall = targetOf(runWith(runs, store, peer), store, scope)
  const note = recall === null || recall >= 0.99 ? '' : ` (recall only ≥ ${recall})`
  const failure = failureOf(runs, store)
  return {
    what: `${what}, ${DATA_SETS[name].title}${note}`,
    bound,
    measured: ratioOf(runs, store, peer, scope, measure)?.median ?? null,
    ...(failure === null ? {} : { failure }),
  }
}
