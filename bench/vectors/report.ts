/** The vector tables of bench/vectors.md: Holdfast's figures, and under each its ratio to every peer. */
import { DASH, ratioSpread, short, table } from '../reports/markdown.ts'
import {
  DATA_SET_NAMES,
  DATA_SETS,
  type DataSet,
  PERCENTS,
  rawMib,
  type Scope,
  scopesOf,
} from './data-set.ts'
import {
  defaultsOf,
  failureOf,
  figuresOf,
  type Measure,
  medianOf,
  ratioOf,
  runsMeasuring,
  runWith,
  targetOf,
  titleOf,
  type VectorResults,
  type VectorRun,
} from './figures.ts'
import type { StoreName } from './stores.ts'

/** One data set, with or without the filter. */
export type Column = {
  readonly title: string
  readonly data: DataSet
  readonly scope: Scope
  readonly runs: readonly VectorRun[]
}
type Row = readonly [title: string, cell: (column: Column) => string]

const MEASURES: Readonly<Record<Measure, { readonly title: string; readonly isHigherBetter: boolean }>> = {
  rateOne: { title: 'Searches/s, 1 client', isHigherBetter: true },
  rateEight: { title: 'Searches/s, 8 clients', isHigherBetter: true },
  cpuUs: { title: 'CPU time per search, µs', isHigherBetter: false },
  buildSeconds: { title: 'Load and index, s', isHigherBetter: false },
  memoryMib: { title: 'Memory ÷ raw vectors', isHigherBetter: false },
}
const SEARCH_MEASURES: readonly Measure[] = ['rateOne', 'rateEight', 'cpuUs']

/** The measured data sets. */
export function columnsOf(results: VectorResults): readonly Column[] {
  return DATA_SET_NAMES.flatMap((name): Column[] => {
    const runs = results[name]
    const [run] = runs
    if (run === undefined) return []
    const data: DataSet = { ...DATA_SETS[name], rows: run.rows }
    const all = { title: data.title, data, scope: 'all', runs } as const
    if (data.isFilterOnly === true) return [{ ...all, scope: 'filtered' }]
    return scopesOf(data)
      .filter(
        (scope) =>
          scope === 'all' || runs.some(({ stores }) => Object.values(stores).some((one) => scope in one)),
      )
      .map((scope) =>
        scope === 'all' ? all : { ...all, title: `${data.title}, ${PERCENTS[scope]}% filter`, scope },
      )
  })
}

/** `connect()` searches the node that gRPC has loaded, so only the gRPC table has its build time and memory. */
export function renderConnectSearches(results: VectorResults): string {
  return render(
    results,
    'Holdfast `connect()`',
    comparisonRows(results, 'connect', ['pgvector', 'released-connect'], SEARCH_MEASURES),
  )
}

export function renderServers(results: VectorResults): string {
  const restart = ({ runs, scope }: Column): number | null =>
    scope === 'all'
      ? (figuresOf(runWith(runsMeasuring(runs, 'buildSeconds'), 'holdfast'), 'holdfast')?.build
          ?.restartSeconds ?? null)
      : null
  return render(results, 'Holdfast gRPC', [
    ...comparisonRows(results, 'holdfast', ['pgvector', 'released']),
    ['Restart to a complete index, s', (column) => short(restart(column))],
  ])
}

export function renderLibraries(results: VectorResults): string {
  return render(
    results,
    'Holdfast `open()`',
    comparisonRows(results, 'library', ['zvec', 'lancedb', 'released-library']),
  )
}

function render(results: VectorResults, heading: string, rows: readonly Row[]): string {
  const columns = columnsOf(results)
  return table(
    [heading, ...columns.map(({ title }) => title)],
    rows.map(([title, cell]) => [title, ...columns.map(cell)]),
  )
}

/** The last release is compared only by its search rates. */
function comparisonRows(
  results: VectorResults,
  store: StoreName,
  peers: readonly StoreName[],
  measures = Object.keys(MEASURES) as readonly Measure[],
): readonly Row[] {
  const measured = peers.filter((peer) => runWith(Object.values(results).flat(), peer) !== undefined)
  return [
    ['Default `ef`: recall', ({ runs, scope }) => defaultsOf(runs, store, scope)?.recall.toFixed(3) ?? DASH],
    [
      'Default `ef`: searches/s, 1 client',
      ({ runs, scope }) => short(defaultsOf(runs, store, scope)?.perSecond ?? null),
    ],
    ['Recall target', ({ runs, scope }) => short(targetOf(runWith(runs, store), store, scope))],
    ...measures.flatMap((measure) => [
      ownRow(MEASURES[measure].title, store, measure),
      ...measured
        .filter((peer) => measure.startsWith('rate') || !peer.startsWith('released'))
        .map(
          (peer): Row => [
            `&emsp;÷ ${titleOf(results, peer)}`,
            (column) => ratioCell(column, store, peer, measure),
          ],
        ),
    ]),
  ]
}

function ownRow(title: string, store: StoreName, measure: Measure): Row {
  return [
    title,
    ({ runs, scope, data }) => {
      const value = medianOf(runs, store, scope, measure)
      if (value === null) return failureOf(runs, store) ?? DASH
      return short(measure === 'memoryMib' ? value / rawMib(data) : value)
    },
  ]
}

/** A loss is bold. */
function ratioCell({ runs, scope }: Column, store: StoreName, peer: StoreName, measure: Measure): string {
  const ratio = ratioOf(runs, store, peer, scope, measure)
  if (ratio === null)
    return (measure === 'buildSeconds' && scope === 'all' ? failureOf(runs, peer) : null) ?? DASH
  const isLoss = MEASURES[measure].isHigherBetter ? ratio.median < 1 : ratio.median > 1
  const text = measure === 'rateOne' ? ratioSpread(ratio) : `${short(ratio.median)}×`
  return isLoss ? `**${text}**` : text
}
