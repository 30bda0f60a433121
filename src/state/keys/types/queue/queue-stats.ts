/** Decodes the replies of QSTATS and QLIST, for the library, the metrics and the data browser. */

export const JOB_STATES = ['waiting', 'delayed', 'active', 'failed'] as const

export type QueueCounts = Record<(typeof JOB_STATES)[number] | 'completed' | 'oldestWaitingMs', number>

/** `fields` alternates names and values. A field that an earlier cluster version lacks is 0. */
export function statOf(fields: readonly unknown[], name: string): number {
  return fields.includes(name) ? Number(fields[fields.indexOf(name) + 1]) : 0
}

export function parseStats(fields: readonly unknown[]): QueueCounts {
  const field = (name: string): number => statOf(fields, name)
  const counts = [...JOB_STATES, 'completed'].map((name) => [name, field(name)])
  return { ...Object.fromEntries(counts), oldestWaitingMs: field('oldest-waiting-ms') } as QueueCounts
}

export function countJobs(counts: QueueCounts): number {
  return JOB_STATES.reduce((sum, state) => sum + counts[state], 0)
}

export type Settings = {
  readonly rate: { readonly max: number; readonly perMs: number } | null
  readonly concurrency: number | null
  readonly groupConcurrency: number | null
  readonly paused: boolean
}

export function parseSettings(fields: readonly unknown[]): Settings {
  const max = statOf(fields, 'rate-max')
  return {
    rate: max === 0 ? null : { max, perMs: statOf(fields, 'rate-ms') },
    concurrency: statOf(fields, 'concurrency') || null,
    groupConcurrency: statOf(fields, 'group-concurrency') || null,
    paused: statOf(fields, 'paused') === 1,
  }
}

/** Empty if the queue has no limit. */
export function describeLimits({ rate, concurrency, groupConcurrency }: Settings): string {
  const limits = [
    rate && `${rate.max} per ${rate.perMs / 1_000} s`,
    concurrency && `${concurrency} active`,
    groupConcurrency && `${groupConcurrency} active per group`,
  ]
  return limits.filter(Boolean).join(', ')
}

export type ScheduleReply = [
  name: string,
  cron: string,
  timeZone: string,
  nextMs: number,
  data: string,
  options?: string[],
  failure?: FailureReply | null,
]
type FailureReply = [id: string, attempt: number, error: string]

export function parseFailure([id, attempt, error]: FailureReply): {
  id: string
  attempt: number
  error: string
} {
  return { id, attempt: Number(attempt), error }
}

/** The start of the error with which a worker releases a job after `timeoutMs`. */
export const HANDLER_TIMEOUT = 'the handler timed out after'
