/**
 * Drives replicated jobs of one kind on the control leader. It assigns workers to runnable jobs in order of id, and fails
 * jobs that have stalled. Both decisions use only replicated state, so a new leader resumes where the last one stopped.
 *
 * Failure model: a task that fails permanently fails its job. If a worker is aborted, the next worker resumes the job.
 */
import { storageError } from '../../../../base/errors/errors.ts'
import type { Clock } from '../../../../env/clock.ts'
import type { Logger } from '../../../../env/logger.ts'
import { isActive, type Job } from '../../../../state/tables/jobs/job.ts'
import type { JobKind } from './job-kind.ts'
import { JobWorker } from './job-worker.ts'
import { describeFailure, retryTask } from './retry-task.ts'
import type { Activity } from './workers.ts'

const PARALLEL_JOBS = 2

export type JobRunnerOptions = {
  readonly clock: Clock
  readonly logger: Logger
  /** A job fails after this long without progress under one leader. Time in the queue for a worker does not count. */
  readonly timeoutMs: number
  readonly onTaskCompleted: (tookMs: number) => void
}

type Liveness = {
  readonly progressedMs: number
  readonly problem: string
  /** The prerequisite's highest progress, so that attempts which keep failing at the same point do not extend the timeout. */
  readonly awaitedProgress: number
  readonly awaitedActivity: string
}

export class JobRunner<Kind extends Job> {
  readonly #kind: JobKind<Kind>
  readonly #options: JobRunnerOptions
  #liveness = new Map<number, Liveness>()

  constructor(kind: JobKind<Kind>, options: JobRunnerOptions) {
    this.#kind = kind
    this.#options = options
  }

  /** The longest time that a job has been without progress. */
  get stalledMs(): number {
    const nowMs = this.#options.clock.monotonicMs()
    return Math.max(0, ...[...this.#liveness.values()].map(({ progressedMs }) => nowMs - progressedMs))
  }

  /** The activities that should be running now, for `Workers.reconcile`. */
  activities(isLeader: boolean): ReadonlyMap<string, Activity> {
    const active = isLeader ? this.#kind.jobs().filter(isActive) : []
    const running = this.#inspect(active)
    const activities = new Map<string, Activity>()
    const { name } = this.#kind
    for (const { id } of running) activities.set(`${name} ${id}`, (signal) => this.#work(id, signal))
    for (const [job, reason] of this.#check(active, running))
      activities.set(`${name} ${job.id} timeout`, () => this.#fail(job, reason))
    return activities
  }

  #inspect(active: readonly Kind[]): readonly Kind[] {
    const started = active.filter(({ state }) => state === 'InProgress')
    const runnable = active.filter((job) => job.state === 'Pending' && this.#kind.waitsFor(job) === null)
    return [...started, ...runnable].slice(0, PARALLEL_JOBS)
  }

  /** Returns the jobs that have timed out, with the reason. */
  #check(active: readonly Kind[], running: readonly Kind[]): ReadonlyMap<Kind, string> {
    const { clock, timeoutMs } = this.#options
    const nowMs = clock.monotonicMs()
    const before = this.#liveness
    const timedOut = new Map<Kind, string>()
    this.#liveness = new Map()
    for (const job of active) {
      const awaited = this.#kind.waitsFor(job)
      if (awaited === null && !running.includes(job)) continue
      const { progress = 0, activity = '' } = awaited ?? {}
      const known = before.get(job.id)
      const liveness =
        known !== undefined && progress <= known.awaitedProgress && activity === known.awaitedActivity
          ? known
          : { progressedMs: nowMs, problem: '', awaitedProgress: progress, awaitedActivity: activity }
      this.#liveness.set(job.id, liveness)
      if (nowMs - liveness.progressedMs < timeoutMs) continue
      const cause = awaited === null ? liveness.problem : awaited.problem || awaited.stallReason
      timedOut.set(
        job,
        `timed out after ${timeoutMs / 1_000} s without progress${cause === '' ? '' : `: ${cause}`}`,
      )
    }
    return timedOut
  }

  async #work(id: number, outer: AbortSignal): Promise<void> {
    const { clock, logger, onTaskCompleted } = this.#options
    await retryTask({ clock, signal: outer }, () => this.#kind.update(id, { kind: 'claim' }))
    const job = this.#kind.jobs().find((one) => one.id === id)
    if (job === undefined || !isActive(job) || outer.aborted) return
    logger.info('job started', { kind: this.#kind.name, job: id, epoch: job.epoch })
    // Aborted when a task fails, to stop the job's other running tasks.
    const worker = new AbortController()
    const stop = (): void => worker.abort(storageError('cancelled'))
    outer.addEventListener('abort', stop)
    try {
      await new JobWorker(this.#kind, job, {
        clock,
        signal: worker.signal,
        onTaskCompleted,
        onProgress: () => this.#note(id, { progressedMs: clock.monotonicMs(), problem: '' }),
        onRetry: (error) => this.#note(id, { problem: describeFailure(error) }),
      }).run()
    } catch (error) {
      outer.throwIfAborted()
      await this.#fail(job, describeFailure(error), error)
    } finally {
      outer.removeEventListener('abort', stop)
      stop()
    }
  }

  #note(id: number, change: Partial<Liveness>): void {
    const known = this.#liveness.get(id)
    if (known !== undefined) this.#liveness.set(id, { ...known, ...change })
  }

  #fail({ id, epoch }: Kind, reason: string, error?: unknown): Promise<void> {
    this.#options.logger.error('job failed', {
      kind: this.#kind.name,
      job: id,
      ...(error === undefined ? { reason } : { error }),
    })
    return this.#kind.update(id, { kind: 'fail', epoch, reason })
  }
}
