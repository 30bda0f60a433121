/** Which searches are measured, and what Holdfast is to reach: fixed before it was built, printed with what was measured. */
import { DIMENSION } from '../../test/real-data/fashion-mnist.ts'
import { FILTER_NAMES } from './data-set.ts'
import type { RunFigures, SearchKind } from './figures.ts'

const MIB = 1024 * 1024
const FLOAT_BYTES = 4
const RECALLS = [0.95, 0.99] as const

export const SEARCH_KINDS: readonly SearchKind[] = [
  ...RECALLS.flatMap((recall) => [1, 8].map((lanes) => ({ filter: 'none' as const, recall, lanes }))),
  ...FILTER_NAMES.filter((filter) => filter !== 'none').map((filter) => ({ filter, recall: 0.95, lanes: 1 })),
]

export type Target = {
  readonly what: string
  readonly bound: { readonly least: number } | { readonly most: number }
  /** Null: the run did without. */
  readonly measure: (figures: RunFigures, rows: number) => number | null
}

const NODE = 'holdfast-encoded'
const unfiltered = (lanes: number): SearchKind => ({ filter: 'none', recall: 0.95, lanes })

export const TARGETS: readonly Target[] = [
  ...[1, 8].map(
    (lanes): Target => ({
      what: `search rate / lancedb, ${lanes} concurrent`,
      bound: { least: 6 },
      measure: (figures) => figures.ratio(NODE, 'lancedb', unfiltered(lanes), 'perSecond'),
    }),
  ),
  {
    what: 'server CPU time per search, µs, 8 concurrent',
    bound: { most: 200 },
    measure: (figures) => figures.median(NODE, unfiltered(8), 'cpuUs'),
  },
  ...SEARCH_KINDS.filter(({ filter }) => filter !== 'none').flatMap((kind): readonly Target[] => [
    {
      what: `server CPU time per search, ms, filter \`${kind.filter}\``,
      bound: { most: 3 },
      measure: (figures) => {
        const cpuUs = figures.median(NODE, kind, 'cpuUs')
        return cpuUs === null ? null : cpuUs / 1_000
      },
    },
    {
      what: `recall with that filter`,
      bound: { least: 0.95 },
      measure: (figures) => figures.find(NODE, kind)?.recall ?? null,
    },
  ]),
  {
    what: 'insert and index time / usearch build time',
    bound: { most: 1.15 },
    measure: (figures) => {
      const ours = figures.builds.get(NODE)
      const alone = figures.builds.get('usearch')
      return ours === undefined || alone === undefined
        ? null
        : (ours.insertMs + ours.indexMs) / (alone.insertMs + alone.indexMs)
    },
  },
  {
    what: 'durable rows/s, batches of 1,000',
    bound: { least: 20_000 },
    measure: (figures, rows) => {
      const built = figures.builds.get(NODE)
      return built === undefined ? null : (rows / built.insertMs) * 1_000
    },
  },
  {
    what: 'RSS / raw vector size',
    bound: { most: 1.5 },
    measure: (figures, rows) => {
      const resident = figures.residentMib.get(NODE)
      return resident === undefined ? null : (resident * MIB) / (rows * DIMENSION * FLOAT_BYTES)
    },
  },
]
