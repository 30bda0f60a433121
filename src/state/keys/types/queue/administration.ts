/** The commands that configure and clear a queue. */
import type { ByteString } from '../../../../base/bytes.ts'
import { INVALID_CURSOR, SYNTAX_ERROR } from '../../errors.ts'
import { error, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { fail, requireReads } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { loadBatch } from './inspection.ts'
import { openQueue } from './queue.ts'
import { bounded, formatCursor, parseCursor } from './queue-arguments.ts'
import { INT32_MAX, TIME_MS_MAX } from './queue-limits.ts'
import { indexEntryOf, SETTINGS, Section, type StoredJob } from './queue-records.ts'

const PARTIAL_RATE = error('ERR RATE-MAX and RATE-MS must both be 0 or both be positive')
const BAD_STATE = error('ERR the state must be waiting, delayed, active or failed')
const CLEARED_JOBS_MAX = 256
/** In the order in which a job passes through them, so that no job moves behind the cursor. */
const CLEARED_SECTIONS = new Map<string, readonly ByteString[]>([
  ['waiting', [Section.blocked, Section.delayed, Section.grouped, Section.ready]],
  ['delayed', [Section.delayed]],
  ['active', [Section.leased]],
  ['failed', [Section.failed]],
])

/** QCONFIGURE key setting value [setting value …]. Replies with 0 if nothing changes. */
export function qconfigure(transaction: KvTransaction, args: Args): Reply {
  const queue = openQueue(transaction, args[1])
  const { controls, dispatcher } = queue
  const before = { ...controls }
  for (let at = 2; at < args.length; at += 2) {
    const name = SETTINGS.find((each) => each === args[at]?.toLowerCase()) ?? fail(SYNTAX_ERROR)
    const max = name === 'rate-ms' ? TIME_MS_MAX : INT32_MAX
    controls[name] = bounded(name.toUpperCase(), args[at + 1], 0, name === 'paused' ? 1 : max)
  }
  if ((controls['rate-max'] === 0) !== (controls['rate-ms'] === 0)) return PARTIAL_RATE
  if (SETTINGS.every((name) => controls[name] === before[name])) return 0
  if (controls['group-concurrency'] !== before['group-concurrency']) {
    // Only a group with a lease can be at the old or the new limit.
    const jobs = queue.jobsIn(queue.index.range(Section.leased)).filter(({ group }) => group !== '')
    queue.requestGroups(jobs)
    requireReads(transaction)
    for (const group of new Set(jobs.map((job) => job.group))) dispatcher.updateGroup(group, 0)
  }
  dispatcher.trimStarts(transaction.timeMs)
  queue.save('qconfigure')
  return 1
}

/**
 * QCLEAR key state cursor. Replies with the next cursor and the number of removed jobs. It goes backwards through each section,
 * so it does not follow new jobs. Waiting final jobs stay, to report their batches.
 */
export function qclear(transaction: KvTransaction, args: Args): Reply {
  const state = args[2].toLowerCase()
  const sections = CLEARED_SECTIONS.get(state) ?? fail(BAD_STATE)
  const end = args[3] === '0' ? `${sections[0]}\xff\xff\xff\xff` : parseCursor(args[3])
  if (!sections.includes(end.charAt(0))) fail(INVALID_CURSOR)
  const queue = openQueue(transaction, args[1])
  const { index } = queue
  for (const section of sections.slice(sections.indexOf(end.charAt(0)))) {
    let { from, to } = index.range(section as Section)
    if (section === Section.delayed) {
      const due = index.range(section, undefined, transaction.timeMs)
      if (state === 'waiting') to = due.to
      else from = due.to
    }
    if (end.startsWith(section)) to = Math.min(to, index.rankOf(end))
    if (from >= to) continue
    const page = loadBatch(queue, queue.jobsIn({ from: Math.max(from, to - CLEARED_JOBS_MAX), to }).reverse())
    const jobs = page.filter(({ batch }) => batch === null || state !== 'waiting')
    queue.requestDedupeKeys(jobs)
    queue.prefetchSuccessors(jobs)
    for (const job of jobs) queue.remove(job, 'removed')
    if (jobs.length > 0) queue.save('qclear')
    return [formatCursor(indexEntryOf(page.at(-1) as StoredJob)), jobs.length]
  }
  return ['0', 0]
}
