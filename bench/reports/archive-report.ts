/** The results of archive.ts as tables and as targets. */

import type { RunRecord } from '../results.ts'
import { short, table } from './markdown.ts'
import { summarize } from './rounds.ts'
import type { Target } from './targets.ts'

/** The SET rates of one round, without and with the archive. */
export type ArchiveRound = { readonly plain: number; readonly archiving: number }
export type ArchiveLoad = { readonly pipeline: number; readonly rounds: readonly ArchiveRound[] }
export type ArchiveRestore = { readonly sets: number; readonly seconds: number; readonly peakMib: number }

export type ArchiveRun = RunRecord & {
  /** The measured time of each load in a round. */
  readonly seconds: number
  readonly loads: readonly ArchiveLoad[]
  /** The longest time for which an acknowledged write was not restorable. */
  readonly riskMs: number
  readonly small: ArchiveRestore
  readonly large: ArchiveRestore
}

function ratiosOf({ rounds }: ArchiveLoad): ReturnType<typeof summarize> {
  return summarize(rounds.map(({ plain, archiving }) => archiving / plain))
}

function rateOf({ rounds }: ArchiveLoad, node: keyof ArchiveRound): number {
  return summarize(rounds.map((round) => round[node])).median
}

export function archiveTargets({ loads, riskMs, small, large }: ArchiveRun): readonly Target[] {
  const named = (what: string, { pipeline }: ArchiveLoad): string =>
    pipeline === 1 ? what : `${what}, pipeline ${pipeline}`
  return [
    ...loads.map(
      (load): Target => ({
        what: named('SET/s with the log archive ÷ without', load),
        bound: ['≥', 0.95],
        measured: ratiosOf(load).median,
      }),
    ),
    { what: 'Writes at risk with a 1 s archive interval, s', bound: ['≤', 2], measured: riskMs / 1_000 },
    ...loads.map(
      (load): Target => ({
        what: named('Archive replay rate ÷ SET/s', load),
        bound: ['≥', 3],
        measured: large.sets / large.seconds / rateOf(load, 'plain'),
      }),
    ),
    {
      what: 'Peak RSS of a restore, large archive ÷ small',
      bound: ['≤', 1.2],
      measured: large.peakMib / small.peakMib,
    },
  ]
}

export function renderArchive({ loads, seconds, small, large }: ArchiveRun): string {
  const rates = loads.map((load) => {
    const { median, min, max } = ratiosOf(load)
    const figures = [rateOf(load, 'archiving'), rateOf(load, 'plain'), median].map(short)
    return [String(load.pipeline), ...figures, `${short(min)} to ${short(max)}`]
  })
  const restores = [small, large].map((one) =>
    [one.sets, one.seconds, one.sets / one.seconds, one.peakMib].map(short),
  )
  return [
    table(['Pipeline', 'SET/s with the archive', 'SET/s without', 'Ratio', 'Range'], rates),
    `Medians of ${loads[0]?.rounds.length} rounds of ${seconds} s.\n`,
    table(['SETs replayed', 'Restore, s', 'SET/s', 'Peak RSS, MiB'], restores),
  ].join('\n')
}
