/** The tables of `npm run bench:vectors`, in Markdown, and their place in docs/performance-vectors.md. */
import assert from 'node:assert/strict'
import { cpus, loadavg, release, totalmem } from 'node:os'
import { FILTERS } from './data-set.ts'
import type { RunFigures, SearchKind } from './figures.ts'
import { STORE_NAMES, type StoreName, storeNamed } from './stores.ts'
import { SEARCH_KINDS, TARGETS } from './targets.ts'

export type Circumstances = {
  readonly rows: number
  readonly rounds: number
  readonly measureMs: number
  readonly loadBefore: readonly number[]
}

const BEGIN = '<!-- bench:begin: written by npm run bench:vectors -- --write -->'
const END = '<!-- bench:end -->'
const DASH = '–'
const GIB = 1024 ** 3

export function renderFigures(figures: RunFigures, circumstances: Circumstances): string {
  const kinds = SEARCH_KINDS.filter(({ lanes }) => lanes === 1)
  return [
    table(['Environment', ''], describe(circumstances)),
    '### Targets\n',
    targetTable(figures, circumstances.rows),
    '### Ingestion\n',
    buildTable(figures, circumstances.rows),
    ...kinds.flatMap((kind) => [headingOf(kind), searchTable(figures, kind)]),
  ].join('\n')
}

/** The page with the text between its markers replaced. */
export function placeInPage(page: string, text: string): string {
  const begin = page.indexOf(BEGIN)
  const end = page.indexOf(END)
  assert(begin !== -1 && end > begin, `the page needs the lines ${BEGIN} and ${END}`)
  return `${page.slice(0, begin + BEGIN.length)}\n\n${text}\n${page.slice(end)}`
}

function describe({ rows, rounds, measureMs, loadBefore }: Circumstances): readonly (readonly string[])[] {
  const loads = (load: readonly number[]): string => load.map((one) => one.toFixed(1)).join(' ')
  const [processor] = cpus()
  return [
    [
      'machine',
      `${cpus().length} × ${processor?.model ?? 'unknown'}, ${(totalmem() / GIB).toFixed(0)} GiB, Linux ${release()}`,
    ],
    ['load average before, after', `${loads(loadBefore)}, ${loads(loadavg())}`],
    ['Node', process.version],
    ['rows', `${rows} Fashion-MNIST images, 784 dimensions`],
    ['rounds', `${rounds}, ${measureMs} ms for each figure`],
  ]
}

function targetTable(figures: RunFigures, rows: number): string {
  const lines = TARGETS.flatMap(({ what, bound, measure }) => {
    const measured = measure(figures, rows)
    if (measured === null) return []
    const isMet = 'least' in bound ? measured >= bound.least : measured <= bound.most
    const wanted = 'least' in bound ? `≥ ${bound.least}` : `≤ ${bound.most}`
    return [[what, wanted, short(measured), isMet ? 'met' : '**missed**']]
  })
  return table(['target', '', 'measured', ''], lines)
}

function buildTable(figures: RunFigures, rows: number): string {
  const lines = STORE_NAMES.flatMap((name) => {
    const built = figures.builds.get(name)
    if (built === undefined) return []
    const { insertMs, indexMs, insertCpuMs, indexCpuMs } = built
    // Some have no rows beside their index, so nothing is inserted before it is indexed.
    const perSecond = insertMs < 1 ? DASH : ((rows / insertMs) * 1_000).toFixed(0)
    const resident = figures.residentMib.get(name)?.toFixed(0) ?? DASH
    return [
      [
        name,
        storeNamed(name).settings,
        perSecond,
        seconds(insertMs),
        seconds(indexMs),
        seconds(insertCpuMs + indexCpuMs),
        resident,
      ],
    ]
  })
  const headings = [
    'store',
    'configuration',
    'durable rows/s',
    'insert, s',
    'then index, s',
    'CPU, s',
    'RSS, MiB',
  ]
  return table(headings, lines)
}

function headingOf({ filter, recall }: SearchKind): string {
  return `### Recall ≥ ${recall}, ${FILTERS[filter]}\n`
}

function searchTable(figures: RunFigures, kind: SearchKind): string {
  const several = SEARCH_KINDS.find(
    ({ filter, recall, lanes }) => filter === kind.filter && recall === kind.recall && lanes > 1,
  )
  const lines = STORE_NAMES.flatMap((name) => {
    const found = figures.find(name, kind)
    if (found === null) return []
    const { recall, effort } = found
    const own = [name, recall.toFixed(3), String(effort), ...cells(figures, name, kind)]
    return [several === undefined ? own : [...own, ...cells(figures, name, several)]]
  })
  const headings = (lanes: number): readonly string[] => [
    `${lanes} concurrent: /s`,
    'p50 ms',
    'p99 ms',
    'CPU, µs',
  ]
  return table(
    ['store', 'recall', 'effort', ...headings(1), ...(several === undefined ? [] : headings(several.lanes))],
    lines,
  )
}

function cells(figures: RunFigures, name: StoreName, kind: SearchKind): readonly string[] {
  const show = (figure: 'perSecond' | 'p50Ms' | 'p99Ms' | 'cpuUs', digits: number): string =>
    figures.median(name, kind, figure)?.toFixed(digits) ?? DASH
  return [show('perSecond', 0), show('p50Ms', 2), show('p99Ms', 2), show('cpuUs', 0)]
}

function seconds(ms: number): string {
  return (ms / 1_000).toFixed(1)
}

function short(value: number): string {
  return value >= 100 ? value.toFixed(0) : value.toPrecision(3)
}

function table(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.join(' | ')} |\n`
  return line(headings) + `|${'---|'.repeat(headings.length)}\n` + rows.map(line).join('')
}
