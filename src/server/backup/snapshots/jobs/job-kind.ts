/** The interface that a kind of job, such as a restore, implements for the job runner. */
import type { Job, JobUpdate } from '../../../../state/tables/jobs/job.ts'

export type Task = {
  /** The task's share of the job's progress, in any unit. Must be positive. */
  readonly weight: number
  /** Must be idempotent, and harmless when a fenced worker runs it late. `onProgress` takes a fraction from 0 to 1. */
  run(signal: AbortSignal, onProgress: (fraction: number) => Promise<void>): Promise<void>
}

export type JobPlan = {
  /** The job's tasks, as one or more lists ("lanes"). Lanes run in parallel, and the tasks within a lane run in order. */
  readonly lanes: readonly (readonly Task[])[]
  /** Verifies the result, then makes it visible and completes the job in one replicated change. */
  publish(): Promise<void>
}

/** Work that must finish before a job can start. */
export type Prerequisite = {
  /** Why its last attempt failed; otherwise empty. */
  readonly problem: string
  /** Percent completed by the current attempt. */
  readonly progress: number
  /**
   * An opaque value that changes whenever the work, or work ahead of it in the queue, makes progress. Constant while there
   * is a `problem`.
   */
  readonly activity: string
  /** The failure reason for a waiting job that times out while `problem` is empty. */
  readonly stallReason: string
}

export interface JobKind<Kind extends Job> {
  /** For log lines. */
  readonly name: string
  /** In order of id, as this node knows them. */
  jobs(): readonly Kind[]
  /** Replicates the update. Failing a job must also schedule the removal of its output. */
  update(id: number, update: JobUpdate): Promise<void>
  /** Null if the job can start. */
  waitsFor(job: Kind): Prerequisite | null
  /** Validates the input. Every call for a job must yield the same tasks. `signal` aborts when the worker ends. */
  plan(job: Kind, signal: AbortSignal): Promise<JobPlan>
}
