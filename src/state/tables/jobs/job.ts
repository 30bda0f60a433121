/**
 * The replicated state of a background job, independent of what the job does. server/backup/snapshots/jobs runs it.
 *
 * A job consists of ordered lists of tasks, called lanes. Lanes run in parallel, and the tasks of one lane run in order. A
 * worker claims a job by raising its epoch; updates that carry an older epoch are ignored, which fences the workers of
 * former leaders.
 */
import { unreachable } from '../../../base/unreachable.ts'

export const JOB_STATES = ['Pending', 'InProgress', 'Completed', 'Failed'] as const
/** Jobs and tasks have the same states. */
export type JobState = (typeof JOB_STATES)[number]

/** The first `completed` tasks are Completed. If `isStarted`, the next one is InProgress. The others are Pending. */
export type Lane = { readonly tasks: number; readonly completed: number; readonly isStarted: boolean }

export type Job = {
  readonly id: number
  readonly state: JobState
  readonly epoch: number
  readonly lanes: readonly Lane[]
  /** Percent. Never decreases, and is 100 only when the job is Completed. */
  readonly progress: number
  /** Why the job failed; otherwise empty. */
  readonly reason: string
  readonly isCancelled: boolean
  readonly startedMs: number
  readonly endedMs: number | null
}

export type JobUpdate =
  | { readonly kind: 'claim' }
  | {
      readonly kind: 'report'
      readonly epoch: number
      readonly lanes: readonly Lane[]
      readonly progress: number
    }
  | { readonly kind: 'fail'; readonly epoch: number; readonly reason: string }
  | { readonly kind: 'cancel' }

const REASON_CHARS_MAX = 1_024

export function newJob(id: number, startedMs: number): Job {
  return {
    id,
    state: 'Pending',
    epoch: 0,
    lanes: [],
    progress: 0,
    reason: '',
    isCancelled: false,
    startedMs,
    endedMs: null,
  }
}

export function isActive({ endedMs }: Job): boolean {
  return endedMs === null
}

export function isOwnedBy(job: Job, epoch: number): boolean {
  return isActive(job) && job.epoch === epoch
}

/** Returns `job` itself if the update is stale. */
export function updateJob<Kind extends Job>(job: Kind, update: JobUpdate, timeMs: number): Kind {
  if (!isOwnedBy(job, 'epoch' in update ? update.epoch : job.epoch)) return job
  switch (update.kind) {
    case 'claim':
      return { ...job, state: 'InProgress', epoch: job.epoch + 1 }
    case 'report': {
      const lanes = update.lanes.map((lane, at) => laterOf(job.lanes[at], lane))
      return { ...job, lanes, progress: Math.max(job.progress, Math.min(update.progress, 99)) }
    }
    case 'fail':
      return { ...job, state: 'Failed', reason: update.reason.slice(0, REASON_CHARS_MAX), endedMs: timeMs }
    case 'cancel':
      return { ...job, state: 'Failed', reason: 'cancelled by request', isCancelled: true, endedMs: timeMs }
    default:
      return unreachable(update)
  }
}

function laterOf(known: Lane | undefined, reported: Lane): Lane {
  return known !== undefined && known.completed > reported.completed ? known : reported
}

/** Null if the worker is fenced or a task is unfinished. */
export function completeJob<Kind extends Job>(job: Kind, epoch: number, timeMs: number): Kind | null {
  const isDone = job.lanes.length > 0 && job.lanes.every(({ tasks, completed }) => completed === tasks)
  return isOwnedBy(job, epoch) && isDone
    ? { ...job, state: 'Completed', progress: 100, endedMs: timeMs }
    : null
}

/** The unfinished tasks of a failed job count as Failed. */
export function countTasks({ state, lanes }: Job): Readonly<Record<JobState, number>> {
  const counts = { Pending: 0, InProgress: 0, Completed: 0, Failed: 0 }
  for (const { tasks, completed, isStarted } of lanes) {
    const running = state === 'InProgress' && isStarted && completed < tasks ? 1 : 0
    counts.Completed += completed
    counts.InProgress += running
    counts[state === 'Failed' ? 'Failed' : 'Pending'] += tasks - completed - running
  }
  return counts
}
