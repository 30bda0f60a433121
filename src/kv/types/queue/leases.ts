/**
 * The commands of a worker. A claim leases jobs under a fencing token, which the other commands must present. A token stays
 * valid past the end of its lease, until a claim expires the lease: there is no background task.
 */
import type { ByteString } from '../../../base/bytes.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { u64Bytes } from '../../record-keys.ts'
import { error, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { fail, loaded, mapTogether } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { jobReply, loadBatch } from './inspection.ts'
import { type JobQueue, openQueue } from './queue.ts'
import { bounded, checkJobCount, identifier } from './queue-arguments.ts'
import { BATCH_JOBS_MAX, ERROR_BYTES_MAX, TIME_MS_MAX } from './queue-limits.ts'
import { indexEntryOf, named, positionAt, Section, type StoredJob } from './queue-records.ts'
import { dueSchedules } from './schedules.ts'

/** Not derived from the error catalogue: sessions store this reply, so its text is part of the replicated state. */
const LEASE_LOST = error(
  'ERR 8020 leaseLost: the lease on the job has expired, or the job was completed, released or removed',
)
const LEASE_EXPIRED = 'the lease expired: the worker stopped, stalled or lost its connection'

/** QCLAIM key count leaseMs. Replies with the time, the next due time, the token, the jobs and the due schedules. */
export function qclaim(transaction: KvTransaction, args: Args): Reply {
  const count = bounded('the count', args[2], 1, BATCH_JOBS_MAX)
  const untilMs = leaseEndMs(transaction, args[3])
  const queue = openQueue(transaction, args[1])
  const promoted = promoteDue(queue)
  const jobs = loadBatch(queue, queue.range(Section.ready, count))
  queue.index.prefetch(
    jobs.flatMap(({ dedupeKey }) => (dedupeKey === '' ? [] : named(Section.dedupe, dedupeKey))),
  )
  const token = jobs.length === 0 ? 0 : loaded(transaction.revision())
  for (const job of jobs) queue.lease(job, token, untilMs)
  const claimed = jobs.map((job) => jobReply(queue, job))
  const reply = [transaction.timeMs, queue.nextMs(), token, claimed, dueSchedules(queue)]
  if (promoted + jobs.length > 0) queue.save('qclaim')
  return reply
}

function leaseEndMs({ timeMs }: KvTransaction, leaseMs: ByteString): number {
  return timeMs + bounded('the lease', leaseMs, 1, TIME_MS_MAX)
}

/** Expires leases and makes due jobs ready, each at the position of its due time. Returns their number. */
function promoteDue(queue: JobQueue): number {
  const { timeMs } = queue.transaction
  const expired = queue.jobsIn(queue.range(Section.leased, BATCH_JOBS_MAX, timeMs))
  const due = queue.jobsIn(queue.range(Section.delayed, BATCH_JOBS_MAX - expired.length, timeMs))
  const exhausted = expired.filter(isExhausted)
  const ready = [...expired.filter((job) => !isExhausted(job)), ...due]
  queue.index.request(
    ready.map((job) => indexEntryOf({ ...job, section: Section.ready, position: positionAt(job.position) })),
  )
  queue.prefetchSuccessors(exhausted)
  for (const job of expired) job.error = LEASE_EXPIRED
  for (const job of exhausted) queue.fail(job)
  for (const job of ready) queue.move(job, Section.ready, positionAt(job.position))
  return expired.length + due.length
}

function isExhausted({ attempt, maxAttempts }: StoredJob): boolean {
  return attempt >= maxAttempts
}

/** QRENEW key leaseMs id token [id token …]. Replies with 1 or 0 for each job. */
export function qrenew(transaction: KvTransaction, args: Args): Reply {
  const untilMs = leaseEndMs(transaction, args[2])
  const queue = openQueue(transaction, args[1])
  const { jobs, results } = findLeased(queue, args.slice(3))
  for (const job of jobs) queue.move(job, Section.leased, untilMs)
  if (jobs.length > 0) queue.save('qrenew')
  return results
}

/**
 * QCOMPLETE key id token: a stale token is an error, which discards an atomic commit.
 * QCOMPLETE key EACH id token [id token …]: replies with 1 or 0 for each job.
 */
export function qcomplete(transaction: KvTransaction, args: Args): Reply {
  const isBatch = args[2].toLowerCase() === 'each'
  if (!isBatch && args.length !== 4) fail(SYNTAX_ERROR)
  const queue = openQueue(transaction, args[1])
  const { jobs, results } = findLeased(queue, args.slice(isBatch ? 3 : 2))
  if (jobs.length === 0) return isBatch ? results : LEASE_LOST
  queue.payloads.request(jobs.map(({ id }) => u64Bytes(id)))
  queue.prefetchSuccessors(jobs)
  for (const job of jobs) queue.remove(job)
  queue.completed += jobs.length
  queue.save('qcomplete')
  return isBatch ? results : 1
}

/** QRELEASE key id token (RETRY delayMs message | DEFER delayMs | FAIL message). DEFER returns the attempt. */
export function qrelease(transaction: KvTransaction, args: Args): Reply {
  const mode = args[4].toLowerCase()
  if (!['retry', 'defer', 'fail'].includes(mode) || args.length !== (mode === 'retry' ? 7 : 6))
    fail(SYNTAX_ERROR)
  const delayMs = mode === 'fail' ? 0 : bounded('the delay', args[5], 0, TIME_MS_MAX)
  const queue = openQueue(transaction, args[1])
  const job = leasedJob(queue, args[2], args[3]) ?? fail(LEASE_LOST)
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
  const job = queue.job(identifier(id))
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
