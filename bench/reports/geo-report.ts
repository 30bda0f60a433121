/** The results of geo-search.ts as a table and as targets. */

import type { RunRecord } from '../results.ts'
import { short, table } from './markdown.ts'
import { summarize } from './rounds.ts'
import type { Target } from './targets.ts'
import type { Sample } from './types-report.ts'

export type GeoRound = Readonly<Record<'holdfast' | 'kvrocks', Sample>>

export type GeoRun = RunRecord & {
  readonly points: number
  readonly measureMs: number
  /** The rounds of each search. */
  readonly searches: Readonly<Record<string, readonly GeoRound[]>>
}

function median(rounds: readonly GeoRound[], figure: (round: GeoRound) => number): number {
  return summarize(rounds.map(figure)).median
}

function rateRatio({ holdfast, kvrocks }: GeoRound): number {
  return holdfast.perSecond / kvrocks.perSecond
}

export function geoTargets({ searches }: GeoRun): readonly Target[] {
  const ratios = Object.values(searches).map((rounds) => median(rounds, rateRatio))
  return [
    {
      what: 'Radius searches/s ÷ Kvrocks, lowest of the searches',
      bound: ['≥', 1],
      measured: Math.min(...ratios),
    },
  ]
}

export function renderGeo({ searches, points, measureMs }: GeoRun): string {
  const rows = Object.entries(searches).map(([name, rounds]) => [
    name,
    ...[
      median(rounds, ({ holdfast }) => holdfast.perSecond),
      median(rounds, rateRatio),
      median(rounds, ({ holdfast }) => holdfast.cpuUs),
      median(rounds, ({ kvrocks }) => kvrocks.cpuUs),
    ].map(short),
  ])
  const headings = ['Search', 'Per second', '÷ Kvrocks', 'CPU time, µs', 'CPU time of Kvrocks, µs']
  const rounds = `${Object.values(searches)[0]?.length} rounds of ${measureMs / 1_000} s`
  return `${table(headings, rows)}\nMeasured on ${short(points)} points, with ${rounds}.\n`
}
