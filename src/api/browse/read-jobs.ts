/** Reads one page of the jobs of a queue. */
import type { ByteString } from '../../base/bytes.ts'
import { BATCH_JOBS_MAX } from '../../state/keys/types/queue/queue-limits.ts'
import { invalidArgument } from '../arguments.ts'
import type { ReadCommand } from './read-command.ts'

type Job = [id: string, data: string, state: string, attempt: string, runAtMs: string, error: string | null]
/** A reply of QLIST. The cursor is `0` at the end. */
type Batch = [cursor: string, jobs: Job[]]
type List = (position: string, count: number) => Promise<Batch>

export type JobsQuery = {
  readonly cursor?: string | undefined
  readonly limit: number
  /** Lists only the jobs in this state. `retrying` selects the waiting and delayed jobs that have an error. */
  readonly state?: string | undefined
}

/** Failed jobs are listed first, because they need attention. */
const LISTED_STATES = ['failed', 'active', 'waiting', 'delayed']
const RETRYING = 'retrying'
/** The maximum number of QLIST calls for each state, which bounds the work when few jobs are retrying. */
const LISTS_PER_PAGE = 24

/** The cursor is a state and a cursor of QLIST. A page has at most one batch for each state, which bounds its size. */
export async function readJobs(
  read: ReadCommand,
  key: ByteString,
  { state, cursor, limit }: JobsQuery,
): Promise<{ readonly entries: ByteString[][]; readonly cursor: string | null }> {
  const states =
    state === RETRYING ? ['waiting', 'delayed'] : LISTED_STATES.filter((each) => each === (state ?? each))
  if (states.length === 0)
    throw invalidArgument(`the state must be one of ${[...LISTED_STATES, RETRYING].join(', ')}`)
  const [first = '', position = ''] = cursor?.split(':') ?? [states[0], '0']
  if (!states.includes(first)) throw invalidArgument('the cursor is not valid')
  const entries: ByteString[][] = []
  for (const listed of states.slice(states.indexOf(first))) {
    if (entries.length === limit) return { entries, cursor: `${listed}:0` }
    const list: List = (from, count) => read<Batch>('holdfast.qlist', key, listed, from, count)
    const [from, count] = [
      listed === first ? position : '0',
      Math.min(limit - entries.length, BATCH_JOBS_MAX),
    ]
    const [next, jobs] = await (state === RETRYING ? listWithErrors(list, from, count) : list(from, count))
    for (const [id, data, , attempt, runAtMs, error] of jobs)
      entries.push([id, listed, attempt, new Date(Number(runAtMs)).toISOString(), error ?? '', data])
    if (next !== '0') return { entries, cursor: `${listed}:${next}` }
  }
  return { entries, cursor: null }
}

/** Returns at most `limit` jobs. A cursor points behind a whole reply, so a reply with too many is requested again with a lower count. */
async function listWithErrors(list: List, from: string, limit: number): Promise<Batch> {
  const found: Job[] = []
  let [position, count] = [from, BATCH_JOBS_MAX]
  for (let calls = 0; calls < LISTS_PER_PAGE && found.length < limit; calls++) {
    const [next, jobs] = await list(position, count)
    const matches = jobs.filter(([, , , , , error]) => error !== null)
    const excess = matches[limit - found.length]
    count = excess === undefined ? BATCH_JOBS_MAX : jobs.indexOf(excess)
    if (excess !== undefined) continue
    found.push(...matches)
    position = next
    if (next === '0') break
  }
  return [position, found]
}
