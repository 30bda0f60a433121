/** The command table entries for queues. Only the commands that add are `denyoom`, so that a queue drains on a full disk. */
import type { CommandFlag } from '../../command-info.ts'
import type { KvCommandSpec } from '../../command-spec.ts'
import { commandGroup, GROW, keysAt, READ, WRITE } from '../aggregate/define-command.ts'
import { qclear, qconfigure } from './administration.ts'
import { qclaim, qlease } from './claims.ts'
import { qget, qlist, qstats, qwait } from './inspection.ts'
import { qadd, qenqueue, qremove, qretry } from './jobs.ts'
import { qcomplete, qrelease, qrenew, qstart } from './leases.ts'
import { qfire, qschedule, qunschedule } from './schedules.ts'

/** The ACL categories are those of Redis, which has none for queues. */
const KEYS = { ...keysAt(1, 1), categories: [] }

type Row = readonly [
  name: string,
  arity: number,
  flags: readonly CommandFlag[],
  run: typeof qadd,
  summary: string,
]

const ROWS: readonly Row[] = [
  ['qadd', -3, GROW, qadd, 'Adds jobs to a queue.'],
  ['qclaim', 4, WRITE, qclaim, 'Leases the next jobs, and returns the due schedules.'],
  ['qrenew', -5, WRITE, qrenew, 'Extends leases.'],
  ['qcomplete', -4, WRITE, qcomplete, 'Completes and deletes leased jobs.'],
  ['qrelease', -6, WRITE, qrelease, 'Retries, defers or fails a leased job.'],
  ['qretry', 3, WRITE, qretry, 'Requeues a failed job.'],
  ['qremove', 3, WRITE, qremove, 'Deletes a job in any state.'],
  ['qschedule', -7, GROW, qschedule, 'Creates or updates a cron schedule.'],
  ['qunschedule', 3, WRITE, qunschedule, 'Deletes a schedule.'],
  ['qfire', 5, GROW, qfire, 'Adds the job of a due schedule, and advances the schedule.'],
  ['qget', 3, READ, qget, 'Returns a job.'],
  ['qlist', -3, READ, qlist, 'Lists the jobs in a state, or the schedules.'],
  ['qstats', 2, READ, qstats, 'Returns the number of jobs in each state.'],
  ['qwait', 4, [...READ, 'blocking'], qwait, 'Waits for a ready job or an earlier due time.'],
]

const CONTROL_ROWS: readonly Row[] = [
  ['qenqueue', -3, GROW, qenqueue, 'Adds jobs, also to groups and batches.'],
  ['qlease', 4, WRITE, qlease, 'Leases the next jobs, with crash isolation.'],
  ['qstart', 4, WRITE, qstart, 'Records the start of a last attempt or of an isolated job.'],
  ['qconfigure', -4, WRITE, qconfigure, 'Sets the limits of a queue, or pauses it.'],
  ['qclear', 4, WRITE, qclear, 'Deletes a page of the jobs in a state.'],
]

function specOf([name, arity, flags, run, summary]: Row, since: string): KvCommandSpec {
  const define = commandGroup('queue', '')
  return define(`holdfast.${name}`, arity, flags, [since, 'O(log N) per job', summary], run, KEYS)
}

export const QUEUE_COMMANDS: readonly KvCommandSpec[] = [
  ...ROWS.map((row) => specOf(row, '0.5.0')),
  ...CONTROL_ROWS.map((row) => specOf(row, '0.6.0')),
]
