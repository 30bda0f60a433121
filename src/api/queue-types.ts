/** The types of `db.queues`. Part of the public API: see docs/guide/queues.md. */
/// <reference lib="esnext.disposable" preserve="true" />
import type { Json, WithTextDates } from './schema-types.ts'
import type { ReadOptions } from './value-types.ts'
import type { WriteOptions } from './write-types.ts'

/** Makes the compiler report a handler that returns `db.atomic()…` without `commit()`. */
type Committed<Result> = 0 extends 1 & Awaited<Result>
  ? unknown
  : [Extract<Awaited<Result>, { commit(): unknown; complete(job: never): unknown }>] extends [never]
    ? unknown
    : 'call commit() on the atomic operation'

/** The job queues of a database: `db.queues`. */
export interface Queues {
  /**
   * `name` is the queue's key, such as `embed`. The first job, schedule or setting creates it.
   *
   * @example
   * const mail = db.queues.get<{ to: string }>('mail')
   * @throws `parameterInvalid` unless the name has 1 to 1,024 bytes.
   */
  get<T = Json>(name: string): Queue<T>
}

/**
 * Adds, runs and inspects the jobs of one queue.
 *
 * The data of a job is JSON of up to 1 MiB, so a Date in `T` reads as text. Calls reject with `WRONGTYPE` if the queue's key
 * has another type.
 */
export interface Queue<T = Json> {
  readonly name: string
  /**
   * Adds a job. Resolves with its ID, which is unique across queues, once it is durable.
   *
   * @example
   * const id = await mail.add({ to: 'ada' }, { delayMs: 60_000, dedupeKey: 'welcome:7' })
   * @throws `valueTooLarge` above 1 MiB of JSON; `WRONGTYPE` if the key is not a queue.
   */
  add(data: T, options?: JobOptions & WriteOptions): Promise<string>
  /**
   * Atomically adds one job for each item, and a final job that runs when all of them have completed, failed or been removed.
   * Resolves with the ID of the final job, whose `batch` has the counts.
   *
   * @example
   * const id = await mail.addBatch([{ to: 'sales' }, { to: 'support' }], { final: { to: 'audit' } })
   * const progress = (await mail.get(id))?.batch
   * @throws `parameterInvalid` for a bad option, and the errors of an atomic commit.
   */
  addBatch(items: readonly T[], options: BatchOptions<T> & WriteOptions): Promise<string>
  /**
   * Changes the limits that apply across all workers. An omitted option keeps its value, and null removes a limit.
   *
   * @example
   * await mail.configure({ rate: { max: 100, perMs: 1_000 }, groupConcurrency: 2 })
   * @throws `parameterInvalid` for a bad option; nothing changes then.
   */
  configure(options: QueueOptions): Promise<void>
  /** Reads what `configure` has set. */
  settings(options?: ReadOptions): Promise<QueueSettings>
  /**
   * Starts a worker. A handler that returns completes its job; one that throws or times out is retried.
   *
   * @example
   * const worker = mail.work((job) => console.log(job.data.to), { concurrency: 8 })
   * await worker.stop({ graceMs: 5_000 })
   * @throws `parameterInvalid` for a bad option. Later errors go to `onError`.
   */
  work<Result>(
    handler: (job: Job<WithTextDates<T>>) => Result & NoInfer<Committed<Result>>,
    options?: WorkOptions,
  ): QueueWorker
  /**
   * Reads a job. Resolves with null once it has completed or was removed.
   *
   * @example
   * const info = await mail.get(job.id)
   */
  get(id: string, options: ReadOptions): Promise<JobInfo<WithTextDates<T>> | null>
  get(id: string): Promise<JobInfo<WithTextDates<T>> | null>
  /** Iterates over the jobs in a state. It omits new jobs, and can miss or repeat a job that changes meanwhile. */
  scan(state: JobState, options: ReadOptions): AsyncIterable<JobInfo<WithTextDates<T>>>
  scan(state: JobState): AsyncIterable<JobInfo<WithTextDates<T>>>
  /**
   * Requeues a failed job and resets its attempts. Resolves with false if no failed job has this ID. Failed jobs stay until
   * they are retried or removed.
   *
   * @example
   * for await (const { id } of mail.scan('failed')) await mail.retry(id)
   */
  retry(id: string): Promise<boolean>
  /**
   * Deletes a job in any state. An active job loses its lease. Resolves with false if there was no such job.
   *
   * @example
   * await mail.remove(job.id)
   */
  remove(id: string): Promise<boolean>
  /**
   * Deletes the jobs in a state, in several steps, and resolves with their number. Waiting final jobs stay, and report their
   * batches. A job that is added or changes meanwhile may stay too.
   *
   * @example
   * const removed = await mail.clear('failed')
   */
  clear(state: JobState): Promise<number>
  /**
   * Counts the jobs in each state.
   *
   * @example
   * const { waiting, oldestWaitingMs } = await mail.stats()
   */
  stats(options?: ReadOptions): Promise<QueueStats>
  /**
   * Creates or updates a schedule. An unchanged one keeps its next time, so every process can call this at startup.
   *
   * @example
   * await mail.schedule('digest', { cron: '0 6 * * *', timeZone: 'Europe/Berlin', data: { to: 'team' } })
   * @throws `parameterInvalid` if the pattern or time zone is invalid, or the pattern has no next time.
   */
  schedule(name: string, options: ScheduleOptions<T>): Promise<void>
  /** Resolves with false if there was no such schedule. */
  unschedule(name: string): Promise<boolean>
  /** Lists the queue's schedules, with the next time of each. */
  schedules(options?: ReadOptions): Promise<ScheduleInfo<WithTextDates<T>>[]>
}

export type JobState = 'waiting' | 'delayed' | 'active' | 'failed'
/**
 * A job that waits for its `orderKey`, its batch or `groupConcurrency` counts as waiting, but not towards `oldestWaitingMs`,
 * which covers expired leases, due ticks, the 100 lowest priorities in use and the next 100 groups.
 */
export type QueueStats = Record<JobState | 'completed' | 'oldestWaitingMs', number>

export type JobOptions = {
  /** The time until the earliest start. Default: 0. */
  readonly delayMs?: number | undefined
  /** An alternative to `delayMs`. */
  readonly runAt?: Date | undefined
  /** A 32-bit integer; higher first. Default: 0. */
  readonly priority?: number | undefined
  /** After this many attempts, the job has failed. Default: 20. */
  readonly maxAttempts?: number | undefined
  /** If a job with this key has never started, only its data is replaced, and its ID returned. Up to 1,024 bytes. */
  readonly dedupeKey?: string | undefined
  /**
   * Jobs with this key run one at a time in the order of adding, also through delays and retries. When one completes or
   * finally fails, the next joins the back of the queue, so keys take turns. Up to 1,024 bytes.
   */
  readonly orderKey?: string | undefined
  /** Groups, such as tenants, take turns within a priority. The jobs without a group share one turn. Up to 1,024 bytes. */
  readonly group?: string | undefined
}

/** The job options apply to every job of the batch, including the final one. */
export type BatchOptions<T = Json> = Omit<JobOptions, 'dedupeKey'> & {
  /** The data of the final job. */
  readonly final: T
}

/** The counts no longer change once they add up to `total`. */
export type BatchProgress = Readonly<Record<'total' | 'completed' | 'failed' | 'removed', number>>

/** Null means no limit. */
export type QueueSettings = {
  /** Workers claim at most `max` jobs, including retries, in any window of `perMs`. */
  readonly rate: { readonly max: number; readonly perMs: number } | null
  /** The maximum number of active jobs. */
  readonly concurrency: number | null
  /** The maximum number of active jobs in each group. It does not limit the jobs without a group. */
  readonly groupConcurrency: number | null
  /** Workers claim no job of a paused queue. Active jobs continue, and jobs can be added. */
  readonly paused: boolean
}

export type QueueOptions = { readonly [Name in keyof QueueSettings]?: QueueSettings[Name] | undefined }

export type WorkOptions = {
  /** The number of handlers that run at once. Default: 1. */
  readonly concurrency?: number | undefined
  /** How long the jobs of a dead worker stay leased. A live worker renews its leases. Default: 30 s. */
  readonly leaseMs?: number | undefined
  /** The time limit of one attempt, at most 24 days. Default: 1 h. */
  readonly timeoutMs?: number | undefined
  /** The delay after a failed attempt. Default: 1 s, doubling up to 1 h, with jitter. */
  readonly backoffMs?: ((attempt: number, error: unknown) => number) | undefined
  /** Receives the errors of handlers and of the worker, which continues. By default they are written to standard error. */
  readonly onError?: ((error: unknown, job?: JobInfo<unknown>) => void) | undefined
}

export type JobInfo<T = Json> = {
  readonly id: string
  readonly data: T
  readonly state: JobState
  /** The attempts used: 1 during the first run. */
  readonly attempt: number
  /** When the job is or was due. */
  readonly runAt: Date
  /** The error of the latest failed attempt: its message, and a line `caused by: MESSAGE` for each cause. */
  readonly error: string | null
  readonly group?: string
  /** Only in the final job of a batch. */
  readonly batch?: BatchProgress
}

/** A job that a worker has leased, as its handler receives it. */
export interface Job<T = Json> extends JobInfo<T> {
  /** A fencing token, which increases with every claim of the job. */
  readonly token: number
  /** Aborts on a timeout, on the loss of the lease, and at the end of the grace period of `stop()`. */
  readonly signal: AbortSignal
  /**
   * Releases the job to run again later, without using an attempt. The handler should then return.
   *
   * @example
   * await job.defer(30_000)
   * @throws `leaseLost` if the worker no longer holds the job.
   */
  defer(delayMs: number): Promise<void>
  /**
   * Fails the job without a retry. The handler should then return.
   *
   * @example
   * await job.fail(new Error('no such address'))
   * @throws `leaseLost` if the worker no longer holds the job.
   */
  fail(error: unknown): Promise<void>
}

/** A running worker, which `work()` returns. */
export interface QueueWorker extends AsyncDisposable {
  /**
   * Stops claiming and waits for the handlers. After `graceMs` (default 25 s) it aborts them and releases their jobs. That
   * uses no attempt. If no node answers, it resolves 200 ms after the grace period, or after 1 s if that is later.
   */
  stop(options?: { readonly graceMs?: number | undefined }): Promise<void>
}

export type ScheduleOptions<T = Json> = Pick<JobOptions, 'maxAttempts' | 'priority' | 'group'> & {
  /** Five fields, or six with leading seconds. */
  readonly cron: string
  /** An IANA name. Default: UTC. */
  readonly timeZone?: string | undefined
  readonly data: T
}

export type ScheduleInfo<T = Json> = Pick<JobOptions, 'maxAttempts' | 'priority' | 'group'> & {
  readonly name: string
  readonly cron: string
  readonly timeZone: string
  readonly data: T
  readonly nextAt: Date
  /** The job of the latest run, if it has failed or is being retried. */
  readonly failure?: { readonly id: string; readonly attempt: number; readonly error: string }
}
