/** The results of the queue benchmark as tables and as targets. */
import { DASH, ratioSpread, short, table } from '../reports/markdown.ts'
import { type Summary, summarize } from '../reports/rounds.ts'
import type { Target } from '../reports/targets.ts'
import type { RunRecord } from '../results.ts'

export const TITLES = {
  exactlyOnce: 'Holdfast, exactly once',
  holdfast: 'Holdfast, at least once',
  bullRedis: 'BullMQ on Redis',
  graphile: 'Graphile Worker',
  boss: 'pg-boss, polling',
  bossNotify: 'pg-boss, NOTIFY',
  bullHoldfast: 'BullMQ on Holdfast',
}
export type QueueName = keyof typeof TITLES
export type Sample = Readonly<Record<'perSecond' | 'serverUs' | 'delayMs' | 'delayP99Ms', number>>
export type Backlog = Readonly<Record<'waiting' | 'serverUs' | 'memoryMib', number>>

export type QueueRun = RunRecord & {
  readonly measureMs: number
  readonly rounds: readonly Partial<Record<QueueName, Sample>>[]
  /** In ascending order. */
  readonly backlogs: readonly Backlog[]
}

function samplesOf({ rounds }: QueueRun, name: QueueName): Sample[] {
  return rounds.flatMap((round) => round[name] ?? [])
}

function rateRatio(run: QueueRun, name: QueueName, against: QueueName): Summary | null {
  const [ours, theirs] = [samplesOf(run, name), samplesOf(run, against)]
  if (ours.length === 0 || theirs.length === 0) return null
  return summarize(ours.map(({ perSecond }, round) => perSecond / (theirs[round] as Sample).perSecond))
}

export function renderQueues(run: QueueRun): string {
  const names = (Object.keys(TITLES) as QueueName[]).filter((name) => samplesOf(run, name).length > 0)
  const rows = names.map((name) => {
    const median = (figure: keyof Sample): string =>
      short(summarize(samplesOf(run, name).map((sample) => sample[figure])).median)
    const ratio = rateRatio(run, name, 'bullRedis')
    return [
      TITLES[name],
      median('perSecond'),
      ratio === null ? DASH : ratioSpread(ratio),
      median('serverUs'),
      `${median('delayMs')} / ${median('delayP99Ms')}`,
    ]
  })
  const backlogs = run.backlogs.map(({ waiting, serverUs, memoryMib }) =>
    [waiting, serverUs, memoryMib].map(short),
  )
  return [
    table(
      ['Queue', 'Jobs/s', '÷ BullMQ on Redis', 'Server CPU time per job, µs', 'Add to start, p50 / p99, ms'],
      rows,
    ),
    `Medians of ${run.rounds.length} rounds of ${run.measureMs / 1_000} s.\n`,
    ...(backlogs.length === 0
      ? []
      : [table(['Waiting jobs in Holdfast', 'Server CPU time per job, µs', 'RSS, MiB'], backlogs)]),
  ].join('\n')
}

export function queueTargets(run: QueueRun): readonly Target[] {
  const [smallest, largest] = [run.backlogs[0], run.backlogs.at(-1)]
  const growth = (figure: keyof Backlog): number | null =>
    smallest === undefined || largest === undefined ? null : largest[figure] / smallest[figure]
  const against = (name: QueueName): number | null => rateRatio(run, 'holdfast', name)?.median ?? null
  const postgres = (['graphile', 'boss', 'bossNotify'] as const).flatMap((name) => against(name) ?? [])
  return [
    {
      what: 'Exactly-once jobs/s ÷ BullMQ on Redis',
      bound: ['≥', 1],
      measured: rateRatio(run, 'exactlyOnce', 'bullRedis')?.median ?? null,
    },
    { what: 'Jobs/s ÷ BullMQ on Redis', bound: ['≥', 1], measured: against('bullRedis') },
    {
      what: 'Jobs/s ÷ the best PostgreSQL queue',
      bound: ['≥', 2],
      measured: postgres.length === 0 ? null : Math.min(...postgres),
    },
    { what: 'Jobs/s ÷ BullMQ on Holdfast', bound: ['≥', 5], measured: against('bullHoldfast') },
    { what: 'CPU time per job, largest ÷ smallest backlog', bound: ['≤', 2], measured: growth('serverUs') },
    { what: 'RSS, largest ÷ smallest backlog', bound: ['≤', 1], measured: growth('memoryMib') },
  ]
}
