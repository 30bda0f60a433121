/** The interface that a kind of job, such as a restore, implements for the job runner. */
import type { Job, JobUpdate } from '../../../vector/jobs/job.ts'

export type Task = {
  /** Its share of the job's progress, in any unit. Positive. */
  readonly weight: number
  /** Must be idempotent, and harmless when a fenced worker runs it late. `onProgress` takes a fraction from 0 to 1. */
  run(signal: AbortSignal, onProgress: (fraction: number) => Promise<void>): Promise<void>
}

export type JobPlan = {
  /** At least one. Lanes run in parallel, and the tasks of a lane in order. */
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
  /** Changes whenever the work advances, or work that it is queued behind does. Constant while there is a `problem`. */
  readonly activity: string
  /** Why a job failed, if the work stopped advancing without a `problem`. */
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
