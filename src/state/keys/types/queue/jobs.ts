/** The commands that add, retry and remove jobs. */
import { toLogicalMs } from '../../../../base/clock-offset.ts'
import { FEATURE_VERSIONS } from '../../../../base/feature-versions.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { type ErrorReply, error, isError, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { fail } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { formatId, type JobId, parseId } from './job-ids.ts'
import { type JobQueue, type NewJob, openQueue } from './queue.ts'
import { bounded, checkedName, checkJobCount, refusalOfData } from './queue-arguments.ts'
import { ERROR_BYTES_MAX, INT32_MAX, TIME_MS_MAX } from './queue-limits.ts'
import { BATCH_COUNTS, batchCountsOf, positionAt, Section } from './queue-records.ts'

const ID_IN_USE = error('ERR the queue already has a job with this ID')
const GIVEN_ID = error('ERR a commit on sharded tables cannot choose the ID of a job')
const DEDUPE_IN_BATCH = error('ERR a job of a batch cannot have a deduplication key')
const NESTED_BATCH = error('ERR a final job cannot belong to another batch')
/** The `finalId` of FINAL LAST, until the job is added. */
const LAST_FINAL = -1

/**
 * QADD key data [DELAY ms | AT ms] [PRIORITY n] [ATTEMPTS n] [DEDUPE key] [ORDER key] [JOB data …]
 *
 * Several jobs get a reply each, so that oversized data refuses only its own job.
 * A restore also passes ID id, USED attempts, and ERROR message or FAILED message.
 */
export function qadd(transaction: KvTransaction, args: Args): Reply {
  const jobs = parseJobs(transaction, args, parseOption)
  return addJobs(openQueue(transaction, args[1]), jobs)
}

/**
 * QENQUEUE is QADD with the options GROUP name, BATCH total, and FINAL (id | LAST). It has its own name because a gateway of
 * cluster version 5 forwards any option of QADD.
 */
export function qenqueue(transaction: KvTransaction, args: Args): Reply {
  const jobs = parseJobs(transaction, args, parseEnqueueOption)
  return refusalOfBatch(transaction, jobs) ?? addJobs(openQueue(transaction, args[1]), jobs)
}

/** The error that QADD or QENQUEUE would have for any of its jobs, if it ran later from the outbox. */
export function checkNewJobs(transaction: KvTransaction, args: Args): ErrorReply | null {
  const jobs = parseJobs(transaction, args, args[0] === 'holdfast.qadd' ? parseOption : parseEnqueueOption)
  const refusals = jobs.map(({ id, data }) =>
    id === undefined ? refusalOfData(transaction, data) : GIVEN_ID,
  )
  return refusals.find((refusal) => refusal !== null) ?? refusalOfBatch(transaction, jobs)
}

function refusalOfBatch(transaction: KvTransaction, jobs: readonly NewJob[]): ErrorReply | null {
  for (const { batch, finalId, dedupeKey, data } of jobs) {
    if (batch === undefined && finalId === undefined) continue
    if (batch !== undefined && finalId !== undefined) return NESTED_BATCH
    // A batch that lacks a job would never finish.
    const refusal = dedupeKey === undefined ? refusalOfData(transaction, data) : DEDUPE_IN_BATCH
    if (refusal !== null) return refusal
  }
  return null
}

function addJobs(queue: JobQueue, jobs: readonly NewJob[]): Reply {
  queue.prefetchKeys(jobs)
  const replies = jobs.map((given) => {
    const job = given.finalId === LAST_FINAL ? { ...given, finalId: queue.controls.lastFinalId } : given
    const isInUse = job.id !== undefined && queue.job(job.id) !== null
    return isInUse ? ID_IN_USE : (refusalOfData(queue.transaction, job.data) ?? formatId(queue.add(job)))
  })
  if (!replies.every(isError)) queue.save('qadd')
  return replies.length === 1 ? (replies[0] as Reply) : replies
}

function parseJobs(transaction: KvTransaction, args: Args, parse: typeof parseOption): readonly NewJob[] {
  const jobs: NewJob[] = [{ data: args[2] }]
  for (let at = 3; at < args.length; at += 2) {
    const [name, value] = [(args[at] as string).toLowerCase(), args[at + 1] ?? fail(SYNTAX_ERROR)]
    if (name !== 'job') Object.assign(jobs.at(-1) as NewJob, parse(transaction, name, value))
    else checkJobCount(jobs.push({ data: value }))
  }
  return jobs
}

function parseOption(transaction: KvTransaction, name: string, value: string): Partial<NewJob> {
  switch (name) {
    case 'delay':
      return { runAtMs: transaction.timeMs + bounded('DELAY', value, 0, TIME_MS_MAX) }
    case 'at':
      return { runAtMs: toLogicalMs(bounded('AT', value, 0, 2 * TIME_MS_MAX), transaction) }
    case 'priority':
      return { priority: bounded('PRIORITY', value, -INT32_MAX, INT32_MAX) }
    case 'attempts':
      return { maxAttempts: bounded('ATTEMPTS', value, 1, INT32_MAX) }
    case 'dedupe':
      return { dedupeKey: checkedName('DEDUPE', value) }
    case 'order':
      return { orderKey: checkedName('ORDER', value) }
    case 'id':
      return checkedId(transaction, 'ID', value)
    case 'used':
      return { attempt: bounded('USED', value, 0, INT32_MAX) }
    case 'error':
      return { error: value.slice(0, ERROR_BYTES_MAX) }
    case 'failed':
      return { error: value.slice(0, ERROR_BYTES_MAX), section: Section.failed }
    default:
      return fail(SYNTAX_ERROR)
  }
}

export function parseEnqueueOption(transaction: KvTransaction, name: string, value: string): Partial<NewJob> {
  switch (name) {
    case 'group':
      return { group: checkedName('GROUP', value) }
    case 'batch': {
      const counts = value.split(',', BATCH_COUNTS.length)
      return { batch: batchCountsOf(counts.map((count) => bounded('BATCH', count, 0, INT32_MAX))) }
    }
    case 'final':
      return {
        finalId: value.toLowerCase() === 'last' ? LAST_FINAL : checkedId(transaction, 'FINAL', value).id,
      }
    default:
      return parseOption(transaction, name, value)
  }
}

function checkedId({ machineVersion }: KvTransaction, what: string, text: string): JobId {
  const { id, idSuffix } = parseId(text)
  const position = machineVersion >= FEATURE_VERSIONS.queueControls ? String(id) : text
  return { id: bounded(what, position, 1, positionAt(TIME_MS_MAX)), idSuffix }
}

/** QRETRY key id */
export function qretry(transaction: KvTransaction, args: Args): Reply {
  const queue = openQueue(transaction, args[1])
  const job = queue.find(args[2])
  if (job?.section !== Section.failed) return 0
  queue.retry(job)
  queue.save('qretry')
  return 1
}

/** QREMOVE key id */
export function qremove(transaction: KvTransaction, args: Args): Reply {
  const queue = openQueue(transaction, args[1])
  const job = queue.find(args[2])
  if (job === null) return 0
  queue.remove(job, 'removed')
  queue.save('qremove')
  return 1
}
