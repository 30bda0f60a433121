/** The command table entries for queues. Only the commands that add are `denyoom`, so that a queue drains on a full disk. */
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { CommandFlag } from '../../command-info.ts'
import type { KvCommandSpec } from '../../command-spec.ts'
import { commandGroup, GROW, keysAt, READ, WRITE } from '../aggregate/define-command.ts'
import { qget, qlist, qstats, qwait } from './inspection.ts'
import { qadd, qremove, qretry } from './jobs.ts'
import { qclaim, qcomplete, qrelease, qrenew } from './leases.ts'
import { qfire, qschedule, qunschedule } from './schedules.ts'

const define = commandGroup('queue', '', FEATURE_VERSIONS.queues)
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
  ['qschedule', 7, GROW, qschedule, 'Creates or updates a cron schedule.'],
  ['qunschedule', 3, WRITE, qunschedule, 'Deletes a schedule.'],
  ['qfire', 5, GROW, qfire, 'Adds the job of a due schedule, and advances the schedule.'],
  ['qget', 3, READ, qget, 'Returns a job.'],
  ['qlist', -3, READ, qlist, 'Lists the jobs in a state, or the schedules.'],
  ['qstats', 2, READ, qstats, 'Returns the number of jobs in each state.'],
  ['qwait', 4, [...READ, 'blocking'], qwait, 'Waits for a ready job or an earlier due time.'],
]

export const QUEUE_COMMANDS: readonly KvCommandSpec[] = ROWS.map(([name, arity, flags, run, summary]) =>
  define(`holdfast.${name}`, arity, flags, ['0.5.0', 'O(log N) per job', summary], run, KEYS),
)
