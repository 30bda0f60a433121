/** Decodes the reply of QSTATS, for the library, the metrics and the data browser. */

export const JOB_STATES = ['waiting', 'delayed', 'active', 'failed'] as const

export type QueueCounts = Record<(typeof JOB_STATES)[number] | 'completed' | 'oldestWaitingMs', number>

/** `fields` alternates names and values. */
export function parseStats(fields: readonly unknown[]): QueueCounts {
  const field = (name: string): number => Number(fields[fields.indexOf(name) + 1])
  const counts = [...JOB_STATES, 'completed'].map((name) => [name, field(name)])
  return { ...Object.fromEntries(counts), oldestWaitingMs: field('oldest-waiting-ms') } as QueueCounts
}

export function countJobs(counts: QueueCounts): number {
  return JOB_STATES.reduce((sum, state) => sum + counts[state], 0)
}
