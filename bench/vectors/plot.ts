/** Recall against throughput as an SVG image: one panel for each data set, and one line for each store's sweep. */
import { figuresOf, runWith, type SweepPoint, titleOf, type VectorResults } from './figures.ts'
import { type Column, columnsOf } from './report.ts'
import { isLibrary, STORE_NAMES, type StoreName } from './stores.ts'

/** The Okabe-Ito palette, which colour-blind readers can distinguish. */
const COLOURS: Readonly<Record<StoreName, string>> = {
  holdfast: '#d55e00',
  connect: '#e69f00',
  released: '#56b4e9',
  'released-connect': '#999999',
  pgvector: '#0072b2',
  library: '#d55e00',
  'released-library': '#56b4e9',
  zvec: '#000000',
  lancedb: '#cc79a7',
}
const PANELS_PER_ROW = 3
const PANEL = { width: 320, height: 270, left: 62, top: 28, plotWidth: 240, plotHeight: 195 } as const
const LEGEND_HEIGHT = 52
/** Points with a lower recall are omitted. */
const RECALL_MIN = 0.8
const RECALL_TICKS = [RECALL_MIN, 0.9, 0.95, 0.99, 1] as const
/** The recall axis is logarithmic in the share of misses plus this, so that it has a place for a recall of 1. */
const MISSES_OFFSET = 0.002

type Line = { readonly store: StoreName; readonly points: readonly SweepPoint[] }

export function renderPlot(results: VectorResults): string {
  const columns = columnsOf(results)
  const lines = columns.flatMap(linesOf)
  const plotted = STORE_NAMES.filter((name) => lines.some(({ store }) => store === name))
  const rates = lines.flatMap(({ points }) => points.map(({ perSecond }) => perSecond))
  const ticks = rateTicks(rates)
  const width = PANELS_PER_ROW * PANEL.width
  const height = LEGEND_HEIGHT + Math.ceil(columns.length / PANELS_PER_ROW) * PANEL.height
  const panels = columns.map((column, at) => {
    const x = (at % PANELS_PER_ROW) * PANEL.width + PANEL.left
    const y = LEGEND_HEIGHT + Math.floor(at / PANELS_PER_ROW) * PANEL.height + PANEL.top
    return `<g transform="translate(${x} ${y})">\n${panel(column, ticks).join('\n')}\n</g>`
  })
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" width="${width}" height="${height}" font-family="sans-serif" font-size="12">`,
    '<title>Recall against searches per second, with one client</title>',
    `<rect width="${width}" height="${height}" fill="#fff"/>`,
    ...legend(
      results,
      'Servers',
      plotted.filter((store) => !isLibrary(store)),
      18,
    ),
    ...legend(results, 'In process', plotted.filter(isLibrary), 38),
    ...panels,
    '</svg>\n',
  ].join('\n')
}

/** Rates are comparable only on one host, so a panel omits the runs of other environments. */
function linesOf({ runs: all, scope }: Column): readonly Line[] {
  const runs = all.filter(({ environment }) => environment === all.at(-1)?.environment)
  return STORE_NAMES.map((store) => {
    const sweep = figuresOf(runWith(runs, store), store)?.[scope]?.sweep ?? []
    return { store, points: sweep.filter(({ recall }) => recall >= RECALL_MIN) }
  }).filter(({ points }) => points.length > 0)
}

/** The values of 1, 3, 10, 30 … that enclose every rate. */
function rateTicks(rates: readonly number[]): readonly number[] {
  const all = Array.from({ length: 16 }, (_, at) => (at % 2 === 0 ? 1 : 3) * 10 ** (Math.floor(at / 2) - 1))
  const first = all.findLastIndex((tick) => tick <= Math.min(...rates))
  return all.slice(first, all.findIndex((tick) => tick > Math.max(...rates)) + 1)
}

function panel(column: Column, ticks: readonly number[]): readonly string[] {
  const { plotWidth, plotHeight } = PANEL
  const misses = (recall: number): number => 1 - recall + MISSES_OFFSET
  const x = (recall: number): number => logScale(misses(recall), misses(RECALL_MIN), misses(1), plotWidth)
  const y = (rate: number): number => logScale(rate, ticks.at(-1) as number, ticks[0] as number, plotHeight)
  return [
    `<text x="${plotWidth / 2}" y="-10" text-anchor="middle" font-weight="bold">${column.title}</text>`,
    `<text x="${plotWidth / 2}" y="${plotHeight + 33}" text-anchor="middle">Recall@10</text>`,
    `<text transform="translate(-48 ${plotHeight / 2}) rotate(-90)" text-anchor="middle">Searches/s</text>`,
    ...RECALL_TICKS.map(
      (tick) =>
        `<path d="M${x(tick)} 0V${plotHeight}" stroke="#ddd"/><text x="${x(tick)}" y="${plotHeight + 16}" text-anchor="middle">${tick}</text>`,
    ),
    ...ticks.map(
      (tick) =>
        `<path d="M0 ${y(tick)}H${plotWidth}" stroke="#ddd"/><text x="-5" y="${y(tick)}" dy="4" text-anchor="end">${tick.toLocaleString('en-US')}</text>`,
    ),
    ...linesOf(column).map(({ store, points }) =>
      line(
        store,
        points.map(({ recall, perSecond }) => [x(recall), y(perSecond)]),
      ),
    ),
  ]
}

function legend(
  results: VectorResults,
  title: string,
  stores: readonly StoreName[],
  y: number,
): readonly string[] {
  return [
    `<text x="${PANEL.left}" y="${y}" dy="4" font-weight="bold">${title}</text>`,
    ...stores.map((store, at) => {
      const x = 140 + at * 160
      return `${line(store, [
        [x, y],
        [x + 32, y],
      ])}<text x="${x + 42}" y="${y}" dy="4">${titleOf(results, store)}</text>`
    }),
  ]
}

/** A library has a dashed line and hollow markers. */
function line(store: StoreName, points: readonly (readonly [x: number, y: number])[]): string {
  const colour = COLOURS[store]
  const [fill, dashes] = isLibrary(store) ? ['#fff', '5 3'] : [colour, 'none']
  const markers = points.map(([x, y]) => `<circle cx="${x}" cy="${y}" r="2.7"/>`).join('')
  return `<g stroke="${colour}" stroke-width="1.7" fill="${fill}"><polyline points="${points.join(' ')}" fill="none" stroke-dasharray="${dashes}"/>${markers}</g>`
}

/** Maps `start` to 0 and `end` to `length`. */
function logScale(value: number, start: number, end: number, length: number): number {
  return Math.round((10 * length * Math.log(value / start)) / Math.log(end / start)) / 10
}
