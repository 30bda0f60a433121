/** The results of the application benchmark as tables and as targets. */
import { short, table } from '../reports/markdown.ts'
import { summarize } from '../reports/rounds.ts'
import type { Target } from '../reports/targets.ts'
import type { RunRecord } from '../results.ts'
import { ROW_CALLS } from './workload.ts'

export type StoreName = 'holdfast' | 'postgres'
/** One figure's value in each round, by size and store. Integer keys keep the sizes in ascending order. */
export type Series = Record<number, Record<StoreName, number[]>>
type Figures = Readonly<Record<string, Series>>

export type ApplicationRun = RunRecord & {
  readonly callers: number
  readonly rounds: number
  readonly measureMs: number
  /** Server CPU time per call in µs, by call. */
  readonly rows: Figures
  /** By the keys of `TENANT_FIGURES`. */
  readonly collections: Figures
}

const TENANT_FIGURES = {
  create: { title: 'Create and insert ten rows, µs' },
  search: { title: 'Vector search, µs' },
  idle: { title: 'Idle, ms per second' },
  memory: { title: 'Memory, MiB' },
}
const TITLES: Readonly<Record<string, { readonly title: string }>> = { ...ROW_CALLS, ...TENANT_FIGURES }

function medians(series: Series | undefined, store: StoreName): number[] {
  return Object.values(series ?? {}).map((stores) => summarize(stores[store]).median)
}

export function renderApplication(run: ApplicationRun): string {
  const render = (heading: string, unit: string, figures: Figures): string => {
    const sizes = Object.keys(Object.values(figures)[0] ?? {}).map((size) => `${short(Number(size))} ${unit}`)
    const rows = Object.entries(figures).map(([name, series]) => {
      const theirs = medians(series, 'postgres')
      const cells = medians(series, 'holdfast').map((ours, at) => {
        const other = theirs[at] as number
        return `${ours > other ? `**${short(ours)}**` : short(ours)} / ${short(other)}`
      })
      return [TITLES[name]?.title ?? name, ...cells]
    })
    return table([heading, ...sizes], rows)
  }
  return [
    render('Server CPU time per call, µs', 'rows', run.rows),
    render('A collection or table per tenant', 'tenants', run.collections),
    `Each pair is Holdfast / PostgreSQL, and **bold** marks a loss. ${run.callers} callers; medians of ${run.rounds} rounds of ${run.measureMs / 1_000} s.\n`,
  ].join('\n')
}

export function applicationTargets({ rows, collections }: ApplicationRun): readonly Target[] {
  const growth = (series: Series | undefined): number[] =>
    medians(series, 'holdfast').flatMap((cost, at, all) => (at === 0 ? [] : [cost / (all[at - 1] as number)]))
  const againstPostgres = (name: string): number[] =>
    medians(rows[name], 'holdfast').map((cost, at) => cost / (medians(rows[name], 'postgres')[at] as number))
  const highest = (what: string, limit: number, values: readonly number[]): Target[] =>
    values.length === 0 ? [] : [{ what, bound: ['≤', limit], measured: Math.max(...values) }]
  const span = (values: readonly number[]): number => (values.at(-1) as number) - (values[0] as number)
  const counts = Object.keys(collections.memory ?? {}).map(Number)
  const kib =
    counts.length < 2 ? [] : [(1_024 * span(medians(collections.memory, 'holdfast'))) / span(counts)]
  const reads = ['byId', 'byDocument', 'bySource', 'newest', 'nextPage']
  return [
    highest('CPU time per call with 10× the rows, highest ratio', 1.5, Object.values(rows).flatMap(growth)),
    highest(
      'CPU time per call with 10× the collections, highest ratio',
      1.5,
      [collections.create, collections.search].flatMap(growth),
    ),
    highest(
      'CPU time of a search in a tenant ÷ PostgreSQL, highest',
      1,
      ['vectorSearch', 'textSearch'].flatMap(againstPostgres),
    ),
    highest('CPU time of other row reads ÷ PostgreSQL, highest', 3, reads.flatMap(againstPostgres)),
    highest('KiB per loaded collection of ten rows', 100, kib),
  ].flat()
}
