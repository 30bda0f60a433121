/**
 * The commands that lease jobs. There is no background task: each claim first expires leases and promotes due jobs.
 *
 * Crash isolation: an expired lease does not show which of a worker's jobs crashed it, or whether the job even started. With
 * QLEASE, a job that may have crashed a worker therefore runs alone, and a last attempt counts only from its QSTART.
 */

import assert from 'node:assert/strict'
import { toWallMs } from '../../../../base/clock-offset.ts'
import { u64Bytes } from '../../record-keys.ts'
import type { Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { loaded, requireReads } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { jobReply, loadBatch, replyBudget } from './inspection.ts'
import { isExhausted, leaseEndMs } from './leases.ts'
import { type JobQueue, openQueue } from './queue.ts'
import { bounded } from './queue-arguments.ts'
import { BATCH_JOBS_MAX, LEASE_GRACE_MS, PROMPT_CLAIM_MS } from './queue-limits.ts'
import {
  indexEntryOf,
  JobFlag,
  positionAt,
  readySectionOf,
  Section,
  type StoredJob,
} from './queue-records.ts'
import { dueSchedules } from './schedules.ts'

const LEASE_EXPIRED = 'the lease expired: the worker stopped, stalled or lost its connection'

/** QCLAIM key count leaseMs. Replies with the time, the next due time, the token, the jobs and the due schedules. */
export function qclaim(transaction: KvTransaction, args: Args): Reply {
  return claim(transaction, args, false)
}

/** QLEASE is QCLAIM with crash isolation. The reply also tells for each job why it needs QSTART, if it does. */
export function qlease(transaction: KvTransaction, args: Args): Reply {
  return claim(transaction, args, true)
}

function claim(transaction: KvTransaction, args: Args, isolates: boolean): Reply {
  const { timeMs } = transaction
  const count = bounded('the count', args[2], 1, BATCH_JOBS_MAX)
  const untilMs = leaseEndMs(transaction, args[3])
  const queue = openQueue(transaction, args[1])
  const { dispatcher } = queue
  const promoted = promoteDue(queue)
  const jobs: StoredJob[] = []
  for (const job of nextJobs(queue, Math.min(count, dispatcher.capacity(timeMs)))) {
    job.flags = isolates ? (job.flags & JobFlag.suspect) | JobFlag.allowsGrace : 0
    if (isolates && (job.flags & JobFlag.suspect || isLastAttemptNext(job))) job.flags |= JobFlag.unstarted
    queue.lease(job, loaded(transaction.revision()), untilMs)
    dispatcher.reserveStart(timeMs)
    jobs.push(job)
    if (job.flags & JobFlag.suspect) break
  }
  if (jobs.length > 0 && queue.controls['rate-max'] > 0) dispatcher.trimStarts(timeMs)
  const claimed = jobs.map((job) => jobReply(queue, job))
  const reply = [
    toWallMs(timeMs, transaction),
    queue.nextMs(),
    jobs[0]?.token ?? 0,
    claimed,
    dueSchedules(queue),
  ]
  if (promoted + jobs.length > 0) queue.save('qclaim')
  return isolates ? [...reply, jobs.map(riskOf)] : reply
}

function riskOf(job: StoredJob): Reply {
  if (job.flags & JobFlag.suspect) return 'suspect'
  return isExhausted(job) ? 'last-attempt' : null
}

/** The caller must lease each job before it takes the next, because the lease advances the round robin. */
function* nextJobs(queue: JobQueue, count: number): Generator<StoredJob, void> {
  const { index, dispatcher } = queue
  const ungrouped = loadBatch(queue, queue.jobsIn(index.range(Section.ready, count)))
  const heads = loadBatch(queue, queue.jobsIn(index.range(Section.turn, count)))
  queue.requestGroups(heads)
  queue.requestDedupeKeys([...ungrouped, ...heads])
  requireReads(queue.transaction)
  if (heads.length === 0) return yield* ungrouped
  const fits = replyBudget()
  for (let taken = 0; taken < count; taken++) {
    const entry = dispatcher.next()
    const job = entry === null ? null : queue.jobOf(entry)
    if (job === null || !fits(job)) return
    assert(job.section === readySectionOf(job), 'a turn names a job that is not ready')
    queue.payloads.request([u64Bytes(job.id)])
    if (job.group === '') dispatcher.endUngroupedTurn()
    yield job
  }
}

/** Expires leases and makes due jobs ready, each at the position of its due time. Returns the number of changed jobs. */
function promoteDue(queue: JobQueue): number {
  const { timeMs } = queue.transaction
  const ended = queue.jobsIn(queue.index.range(Section.leased, BATCH_JOBS_MAX, timeMs))
  const due = queue.jobsIn(queue.index.range(Section.delayed, BATCH_JOBS_MAX - ended.length, timeMs))
  const expired: StoredJob[] = []
  for (const job of ended) {
    if (needsGrace(job, timeMs)) {
      job.flags |= JobFlag.inGrace
      queue.move(job, Section.leased, timeMs + LEASE_GRACE_MS)
    } else {
      recordExpiry(job)
      expired.push(job)
    }
  }
  const exhausted = expired.filter(isExhausted)
  const ready = [...expired.filter((job) => !isExhausted(job)), ...due]
  queue.index.request(
    ready.map((job) =>
      indexEntryOf({ ...job, section: readySectionOf(job), position: positionAt(job.position) }),
    ),
  )
  queue.requestGroups(ready)
  queue.prefetchSuccessors(exhausted)
  for (const job of exhausted) queue.fail(job)
  for (const job of ready) queue.promote(job)
  return ended.length + due.length
}

/** An outage can also end just before the lease does, so a last attempt always gets the grace period. */
function needsGrace(job: StoredJob, timeMs: number): boolean {
  if (!(job.flags & JobFlag.allowsGrace) || job.flags & JobFlag.inGrace) return false
  return timeMs - job.position > PROMPT_CLAIM_MS || isExhausted(job)
}

function isLastAttemptNext({ attempt, maxAttempts }: StoredJob): boolean {
  return attempt + 1 >= maxAttempts
}

/** Isolation costs throughput, and most workers die for other reasons, so one expiry makes no suspect while several attempts remain. */
function recordExpiry(job: StoredJob): void {
  if (job.flags & JobFlag.unstarted) job.attempt -= 1
  else if (job.flags & JobFlag.allowsGrace && (isLastAttemptNext(job) || job.error === LEASE_EXPIRED))
    job.flags |= JobFlag.suspect
  job.flags &= JobFlag.suspect
  job.error = LEASE_EXPIRED
}
