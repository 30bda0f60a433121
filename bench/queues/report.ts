/** The results of the queue benchmark as tables and as targets. */
import { short, table } from '../markdown.ts'
import type { RunRecord } from '../results.ts'
import { summarize } from '../rounds.ts'
import type { Target } from '../targets.ts'

const TITLES = {
  holdfast: 'Holdfast `db.queues`',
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
  readonly rounds: readonly Readonly<Record<QueueName, Sample>>[]
  /** In ascending order. */
  readonly backlogs: readonly Backlog[]
}

function rateRatio({ rounds }: QueueRun, against: QueueName): number {
  return summarize(rounds.map((round) => round.holdfast.perSecond / round[against].perSecond)).median
}

export function renderQueues(run: QueueRun): string {
  const rows = (Object.keys(TITLES) as QueueName[]).map((name) => {
    const median = (figure: keyof Sample): string =>
      short(summarize(run.rounds.map((round) => round[name][figure])).median)
    const ratio = name === 'holdfast' ? '' : `${short(rateRatio(run, name))}×`
    return [
      TITLES[name],
      median('perSecond'),
      ratio,
      median('serverUs'),
      `${median('delayMs')} / ${median('delayP99Ms')}`,
    ]
  })
  return [
    table(
      [
        'Queue',
        'Jobs/s',
        "Holdfast's rate ÷ this",
        'Server CPU time per job, µs',
        'Add to start, p50 / p99, ms',
      ],
      rows,
    ),
    `Medians of ${run.rounds.length} rounds of ${run.measureMs / 1_000} s.\n`,
    table(
      ['Waiting jobs in Holdfast', 'Server CPU time per job, µs', 'RSS, MiB'],
      run.backlogs.map(({ waiting, serverUs, memoryMib }) => [waiting, serverUs, memoryMib].map(short)),
    ),
  ].join('\n')
}

export function queueTargets(run: QueueRun): readonly Target[] {
  const growth = (figure: keyof Backlog): number =>
    (run.backlogs.at(-1) as Backlog)[figure] / (run.backlogs[0] as Backlog)[figure]
  const postgres = Math.min(
    ...(['graphile', 'boss', 'bossNotify'] as const).map((name) => rateRatio(run, name)),
  )
  return [
    { what: 'Jobs/s ÷ BullMQ on Redis', bound: ['≥', 1], measured: rateRatio(run, 'bullRedis') },
    { what: 'Jobs/s ÷ the best PostgreSQL queue', bound: ['≥', 2], measured: postgres },
    { what: 'Jobs/s ÷ BullMQ on Holdfast', bound: ['≥', 5], measured: rateRatio(run, 'bullHoldfast') },
    { what: 'CPU time per job, largest ÷ smallest backlog', bound: ['≤', 2], measured: growth('serverUs') },
    { what: 'RSS, largest ÷ smallest backlog', bound: ['≤', 1], measured: growth('memoryMib') },
  ]
}
