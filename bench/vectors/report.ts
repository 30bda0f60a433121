/** The vector tables of the performance page: Holdfast's figures, and under each its ratio to every peer. */
import { DASH, short, table } from '../markdown.ts'
import { DATA_SET_NAMES, DATA_SETS, type DataSet, rawMib } from './data-set.ts'
import {
  failureOf,
  figuresOf,
  type Measure,
  medianOf,
  ratioOf,
  runWith,
  type Scope,
  targetOf,
  type VectorResults,
  type VectorRun,
} from './figures.ts'
import { STORES, type StoreName } from './stores.ts'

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

/** The measured data sets. */
export function columnsOf(results: VectorResults): readonly Column[] {
  return DATA_SET_NAMES.flatMap((name): Column[] => {
    const runs = results[name]
    const [run] = runs
    if (run === undefined) return []
    const data: DataSet = { ...DATA_SETS[name], rows: run.rows }
    const all = { title: data.title, data, scope: 'all', runs } as const
    if (data.isFilterOnly === true) return [{ ...all, scope: 'filtered' }]
    return data.hasFilter ? [all, { ...all, title: `${data.title}, 10% filter`, scope: 'filtered' }] : [all]
  })
}

export function renderServers(results: VectorResults): string {
  const builtRatio = ({ runs, data, scope }: Column): number | null => {
    const mib = figuresOf(runWith(runs, 'holdfast'), 'holdfast')?.build.builtMib ?? null
    return mib === null || scope === 'filtered' ? null : mib / rawMib(data)
  }
  return render(results, 'Holdfast node', [
    ...comparisonRows('holdfast', ['pgvector', 'milvus-lite']),
    ['Memory ÷ raw vectors, before the restart', (column) => short(builtRatio(column))],
  ])
}

export function renderLibraries(results: VectorResults): string {
  return render(results, 'Holdfast library', comparisonRows('library', ['zvec', 'lancedb']))
}

function render(results: VectorResults, heading: string, rows: readonly Row[]): string {
  const columns = columnsOf(results)
  return table(
    [heading, ...columns.map(({ title }) => title)],
    rows.map(([title, cell]) => [title, ...columns.map(cell)]),
  )
}

function comparisonRows(store: StoreName, peers: readonly StoreName[]): readonly Row[] {
  return [
    ['Recall target', ({ runs, scope }) => short(targetOf(runWith(runs, store), store, scope))],
    ...(Object.keys(MEASURES) as Measure[]).flatMap((measure) => [
      ownRow(MEASURES[measure].title, store, measure),
      ...peers.map(
        (peer): Row => [`&emsp;÷ ${STORES[peer].title}`, (column) => ratioCell(column, store, peer, measure)],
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
  const isLoss = MEASURES[measure].isHigherBetter ? ratio < 1 : ratio > 1
  return isLoss ? `**${short(ratio)}×**` : `${short(ratio)}×`
}
