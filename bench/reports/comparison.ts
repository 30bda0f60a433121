/** The results of a comparison as Markdown tables. A cell is the median of the rounds. */
import { ratioSpread, short, table } from './markdown.ts'
import {
  FIGURE_TITLES,
  type Figure,
  type Loads,
  medianOf,
  ratioByRound,
  type StoreRounds,
  valuesOf,
} from './rounds.ts'

type Pair = readonly [ours: string, theirs: string]

const FIGURES = Object.keys(FIGURE_TITLES) as readonly Figure[]

function medianCell(stores: StoreRounds, store: string, figure: Figure): string {
  return short(medianOf(valuesOf(stores[store], figure)))
}

function ratioCell(stores: StoreRounds, [ours, theirs]: Pair, figure: Figure): string {
  return ratioSpread(ratioByRound(valuesOf(stores[ours], figure), valuesOf(stores[theirs], figure)))
}

/** One load, with a row for each store and a column for each measured figure. The last column divides the first figure by the last store's. */
export function renderLoad(load: string, stores: StoreRounds): string {
  const against = Object.keys(stores).at(-1) ?? ''
  const figures = FIGURES.filter((figure) => valuesOf(Object.values(stores).flat(), figure).length > 0)
  const [first = 'perSecond'] = figures
  return table(
    [load, ...figures.map((figure) => FIGURE_TITLES[figure]), `${FIGURE_TITLES[first]} ÷ ${against}`],
    Object.keys(stores).map((store) => [
      store,
      ...figures.map((figure) => medianCell(stores, store, figure)),
      store === against ? '' : ratioCell(stores, [store, against], first),
    ]),
  )
}

export function renderLoads(loads: Loads): string {
  return Object.entries(loads)
    .map(([load, stores]) => renderLoad(load, stores))
    .join('\n')
}

/** One figure, with a row for each load that has it, and a column for each store and for each of the `ratios`. */
export function renderFigure(loads: Loads, figure: Figure, ratios: readonly Pair[] = []): string {
  const measured = Object.entries(loads).filter(
    ([, stores]) => valuesOf(Object.values(stores).flat(), figure).length > 0,
  )
  const names = [...new Set(measured.flatMap(([, stores]) => Object.keys(stores)))]
  return table(
    [FIGURE_TITLES[figure], ...names, ...ratios.map((pair) => pair.join(' ÷ '))],
    measured.map(([load, stores]) => [
      load,
      ...names.map((store) => medianCell(stores, store, figure)),
      ...ratios.map((pair) => ratioCell(stores, pair, figure)),
    ]),
  )
}
