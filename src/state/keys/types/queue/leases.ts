/**
 * The commands on leased jobs, which must present the fencing token of the claim. A token stays valid past the end of its lease,
 * until a claim expires the lease.
 */

import type { ByteString } from '../../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../../base/feature-versions.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { u64Bytes } from '../../record-keys.ts'
import { type ErrorReply, error, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { fail, mapTogether } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { formatId } from './job-ids.ts'
import { type JobQueue, openQueue } from './queue.ts'
import { bounded, checkJobCount, identifier } from './queue-arguments.ts'
import { ERROR_BYTES_MAX, TIME_MS_MAX } from './queue-limits.ts'
import { indexEntryOf, JobFlag, Section, type StoredJob } from './queue-records.ts'

/** Not derived from the error catalogue: sessions store this reply, so its text is part of the replicated state. */
export const LEASE_LOST: ErrorReply = error(
  'ERR 8020 leaseLost: the lease on the job has expired, or the job was completed, released or removed',
)

export function leaseEndMs({ timeMs }: KvTransaction, leaseMs: ByteString): number {
  return timeMs + bounded('the lease', leaseMs, 1, TIME_MS_MAX)
}

export function isExhausted({ attempt, maxAttempts }: StoredJob): boolean {
  return attempt >= maxAttempts
}

/**
 * QSTART key id token: the attempt counts from now on. A suspect may have waited since its claim, so its start counts towards
 * the rate limit again. Replies with 0, or with the milliseconds after which the worker must repeat the command.
 */
export function qstart(transaction: KvTransaction, args: Args): Reply {
  const { timeMs } = transaction
  const queue = openQueue(transaction, args[1])
  const job = leasedJob(queue, args[2], args[3]) ?? fail(LEASE_LOST)
  const reserves = job.flags & JobFlag.suspect && !(job.flags & JobFlag.reserved)
  const startMs = reserves ? queue.dispatcher.reserveStart(timeMs) : timeMs
  if (reserves) job.flags |= JobFlag.reserved
  if (startMs === timeMs) job.flags &= ~JobFlag.unstarted
  queue.move(job, Section.leased, job.position)
  queue.save('qstart')
  return startMs - timeMs
}

/** QRENEW key leaseMs id token [id token …]. Replies with 1 or 0 for each job. */
export function qrenew(transaction: KvTransaction, args: Args): Reply {
  const untilMs = leaseEndMs(transaction, args[2])
  const queue = openQueue(transaction, args[1])
  const { jobs, results } = findLeased(queue, args.slice(3))
  for (const job of jobs) {
    job.flags &= ~JobFlag.inGrace
    queue.move(job, Section.leased, untilMs)
  }
  if (jobs.length > 0) queue.save('qrenew')
  return results
}

/**
 * QCOMPLETE key id token: a stale token is an error, which discards an atomic commit.
 * QCOMPLETE key ALL id token [id token …]: the same for several jobs. It completes all of them or none.
 * QCOMPLETE key EACH id token [id token …]: replies with 1 or 0 for each job.
 */
export function qcomplete(transaction: KvTransaction, args: Args): Reply {
  const mode = args[2].toLowerCase()
  const isBatch = mode === 'each'
  const isAll =
    mode === 'all' && args.length > 4 && transaction.machineVersion >= FEATURE_VERSIONS.queueControls
  if (!isBatch && !isAll && args.length !== 4) fail(SYNTAX_ERROR)
  const queue = openQueue(transaction, args[1])
  const { jobs, results } = findLeased(queue, args.slice(isBatch || isAll ? 3 : 2))
  if (!isBatch && jobs.length < results.length) return LEASE_LOST
  if (jobs.length === 0) return results
  queue.payloads.request(jobs.map(({ id }) => u64Bytes(id)))
  queue.prefetchSuccessors(jobs)
  for (const job of jobs) queue.remove(job, 'completed')
  queue.completed += jobs.length
  queue.save('qcomplete')
  return isBatch ? results : 1
}

/** The error that QCOMPLETE would have. It also refuses a rounded ID, because an outbox receipt names a job by the text of its ID. */
export function checkLease(queue: JobQueue, args: Args): ErrorReply | null {
  const job = leasedJob(queue, args[2], args[3])
  return job !== null && formatId(job) === args[2] ? null : LEASE_LOST
}

/** QCOMPLETE from the outbox. The job's writes have committed, so it completes even if its lease has ended since. */
export function completeCommitted(transaction: KvTransaction, args: Args): Reply {
  const queue = openQueue(transaction, args[1])
  const job = queue.find(args[2])
  if (job === null) return 1
  // The job's batch must no longer count it as failed.
  if (job.section === Section.failed) queue.retry(job)
  queue.remove(job, 'completed')
  queue.completed += 1
  queue.save('qcomplete')
  return 1
}

/** QRELEASE key id token (RETRY delayMs message | DEFER delayMs | FAIL message). DEFER returns the attempt. */
export function qrelease(transaction: KvTransaction, args: Args): Reply {
  const mode = args[4].toLowerCase()
  if (!['retry', 'defer', 'fail'].includes(mode) || args.length !== (mode === 'retry' ? 7 : 6))
    fail(SYNTAX_ERROR)
  const delayMs = mode === 'fail' ? 0 : bounded('the delay', args[5], 0, TIME_MS_MAX)
  const queue = openQueue(transaction, args[1])
  const job = leasedJob(queue, args[2], args[3]) ?? fail(LEASE_LOST)
  // A suspect that has run alone without a crash is no longer one.
  job.flags &= job.flags & JobFlag.unstarted ? JobFlag.suspect : 0
  if (mode === 'defer') job.attempt -= 1
  else job.error = (args.at(-1) as ByteString).slice(0, ERROR_BYTES_MAX)
  if (mode === 'fail' || isExhausted(job)) queue.fail(job)
  else {
    if (delayMs > 0) job.runAtMs = transaction.timeMs + delayMs
    queue.requeue(job)
  }
  queue.save('qrelease')
  return 1
}

function leasedJob(
  queue: JobQueue,
  id: ByteString | undefined,
  token: ByteString | undefined,
): StoredJob | null {
  const job = queue.find(id)
  return job?.section === Section.leased && job.token === identifier(token) ? job : null
}

/** `jobs` has each job with a valid token once, even if `pairs` repeats it. */
function findLeased(
  queue: JobQueue,
  pairs: readonly ByteString[],
): { readonly jobs: readonly StoredJob[]; readonly results: readonly number[] } {
  if (pairs.length % 2 !== 0) fail(SYNTAX_ERROR)
  checkJobCount(pairs.length / 2)
  const offsets = Array.from({ length: pairs.length / 2 }, (_, at) => 2 * at)
  const found = mapTogether(queue.transaction, offsets, (at) => leasedJob(queue, pairs[at], pairs[at + 1]))
  const jobs = [...new Map(found.filter((job) => job !== null).map((job) => [job.id, job])).values()]
  if (!queue.index.isInline) queue.index.prefetch(jobs.map(indexEntryOf))
  return { jobs, results: found.map((job) => Number(job !== null)) }
}
