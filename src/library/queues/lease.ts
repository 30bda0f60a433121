/** One attempt at a job: the `Job` that its handler receives, and the record of how the handler tried to settle it. */
import type { Argument } from '../../api/api.ts'
import { invalidArgument } from '../../api/arguments.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { Job } from '../../api/queue-types.ts'
import { JOB_DATA_BYTES_MAX } from '../../state/keys/types/queue/queue-limits.ts'
import { describeError } from './job-errors.ts'
import { BATCH_JOBS, checkDuration, type JobReply, jobInfoOf, type QueueCall } from './queue-calls.ts'

const leases = new WeakMap<object, Lease>()

/** Undefined unless the value is a job that a handler has received. */
export function findLease(value: unknown): Lease | undefined {
  return leases.get(value as object)
}

export function leaseOf(job: object): Lease {
  const lease = findLease(job)
  if (lease === undefined) throw invalidArgument('complete() takes the job that a handler received')
  return lease
}

export class Lease {
  readonly queue: string
  readonly job: Job<unknown>
  readonly dataLength: number
  /** The monotonic time at which the worker sent the claim or the last answered renewal. */
  renewedMs: number
  /**
   * The handler must not run until QSTART has recorded its start. Before that, the node would not count the attempt if
   * the lease expired.
   */
  needsStart: boolean = false
  /** The node has refused a renewal. */
  isLost: boolean = false
  /** A commit, `defer` or `fail` has succeeded. */
  isSettled: boolean = false
  /** The handler has passed the job to `complete()` of an atomic commit, so its return must not complete the job. */
  expectsCommit: boolean = false
  /** The error of the latest commit, `defer` or `fail` that did not succeed. */
  failure: Error | null = null
  /** Resolves when the commits, `defer` and `fail` calls in flight have ended. Null if there are none. */
  settling: Promise<unknown> | null = null
  readonly #call: QueueCall
  readonly #controller = new AbortController()

  constructor(queue: string, call: QueueCall, reply: JobReply, token: number, claimedMs: number) {
    const controller = this.#controller
    this.queue = queue
    this.dataLength = reply[1].length
    this.#call = call
    this.renewedMs = claimedMs
    this.job = {
      ...jobInfoOf(reply),
      token,
      // A controller creates its signal on first use, and most handlers never use it.
      get signal() {
        return controller.signal
      },
      defer: (delayMs) => this.#settle(() => ['defer', checkDuration('delayMs', delayMs)]),
      fail: (error) => this.#settle(() => ['fail', describeError(error)]),
    }
    leases.set(this.job, this)
  }

  abort(reason: Error): void {
    this.#controller.abort(reason)
  }

  async release(...args: Argument[]): Promise<void> {
    await this.#call('qrelease', this.job.id, this.job.token, ...args)
  }

  /**
   * Records an attempt to settle the job. `attempt` resolves with true on success, with false if a check failed, and
   * with null if a transaction will try again.
   */
  track(attempt: Promise<boolean | null>): void {
    const recorded = attempt.then(
      (isDone) => {
        const message = 'a check of the commit that completes the job failed'
        if (isDone) this.isSettled = true
        else if (isDone !== null) this.failure = new HoldfastError({ code: 'checksFailed', message })
      },
      (error: Error) => {
        this.failure = error
      },
    )
    const all: Promise<unknown> = this.settling === null ? recorded : Promise.all([this.settling, recorded])
    const settling: Promise<void> = all.then(() => {
      if (this.settling === settling) this.settling = null
    })
    this.settling = settling
  }

  /**
   * Sends a `defer` or `fail`. An invalid argument also counts as a failed attempt to settle, so that the handler's
   * return does not complete the job.
   */
  #settle(argsOf: () => Argument[]): Promise<void> {
    const released = (async () => this.release(...argsOf()))()
    this.track(released.then(() => true))
    return released
  }
}

/**
 * Divides leases into batches of one command each. A batch is limited by the size of its jobs' data as well as their
 * number, because the node reads the pages of the jobs that it deletes.
 */
export function batchesOf(leases: readonly Lease[]): Lease[][] {
  const batches: Lease[][] = []
  let length = 0
  for (const lease of leases) {
    const last = batches.at(-1)
    length += lease.dataLength
    if (last !== undefined && last.length < BATCH_JOBS && length <= JOB_DATA_BYTES_MAX) last.push(lease)
    else {
      batches.push([lease])
      length = lease.dataLength
    }
  }
  return batches
}

export function tokensOf(leases: readonly Lease[]): (string | number)[] {
  return leases.flatMap(({ job }) => [job.id, job.token])
}

export function notCommitted(): HoldfastError {
  return invalidArgument(
    'the handler built an atomic commit but did not send it, so nothing was written; end it with .commit(), as in db.atomic().complete(job).commit()',
  )
}

export function leaseLost(): HoldfastError {
  return new HoldfastError({
    code: 'leaseLost',
    message: 'the lease on the job has expired, or the job was removed',
  })
}
