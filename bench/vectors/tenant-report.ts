/** The tables of tenants.ts. */
import { ratioSpread, short, table } from '../reports/markdown.ts'
import { type Loads, medianOf, ratioByRound, valuesOf } from '../reports/rounds.ts'
import { HOLDFAST } from '../runner/benchmark.ts'

/** Follows the title of a store whose filtered field has no index. */
export const WITHOUT_INDEX = ', no index'

/** The rates of one handle with and without an index, each followed by its ratios. A store that was not measured has no column. */
export function renderTenantSearches(loads: Loads, handle: 'open()' | 'connect()', peer: string): string {
  const titles = Object.keys(Object.values(loads)[0] ?? {})
  const indexed = `${HOLDFAST} ${handle}`
  const columns = [
    { ours: indexed, heading: 'With an index', others: [peer] },
    {
      ours: indexed + WITHOUT_INDEX,
      heading: 'Without',
      others: [peer, peer + WITHOUT_INDEX],
    },
  ].map((column) => ({
    ...column,
    others: column.others.filter((title) => titles.includes(title)),
  }))
  return table(
    [
      `Searches/s of \`${handle}\``,
      ...columns.flatMap(({ heading, others }) => [heading, ...others.map((title) => `÷ ${title}`)]),
    ],
    Object.entries(loads).map(([load, stores]) => {
      const rates = (title: string): number[] => valuesOf(stores[title], 'perSecond')
      return [
        load,
        ...columns.flatMap(({ ours, others }) => [
          short(medianOf(rates(ours))),
          ...others.map((title) => ratioSpread(ratioByRound(rates(ours), rates(title)))),
        ]),
      ]
    }),
  )
}
