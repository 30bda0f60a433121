/** `holdfast queues`. */
import { invalidArgument } from '../../api/arguments.ts'
import { showEntry } from '../../api/browse/display.ts'
import { VALUE_COLUMNS, type ValuePage, type ValueQuery } from '../../api/browse/read-value.ts'
import type { CallOperation } from '../../api/operations/table.ts'
import { type ByteString, utf8ToBytes } from '../../base/bytes.ts'
import { parseShown, showBytes } from '../../base/show-bytes.ts'
import { BATCH_JOBS_MAX } from '../../kv/types/queue/queue-limits.ts'
import { JOB_STATES, type QueueCounts } from '../../kv/types/queue/queue-stats.ts'
import { renderColumns } from '../columns.ts'
import type { CliSession } from './cli-session.ts'
import { continuation, findKeys, showDuration, toJson, valueToJson } from './key-views.ts'
import { renderTable, type View, type ViewFlags } from './view.ts'

const COUNTS = [...JOB_STATES, 'completed'] as const

export async function listQueues(
  call: CallOperation,
  pattern: string | undefined,
  flags: ViewFlags,
): Promise<View> {
  const { keys, cursor } = await findKeys(call, pattern, { ...flags, type: 'queue' })
  const queues = keys.map(({ key, jobs }) => ({ name: key, ...(jobs as QueueCounts) }))
  const rows = queues.map((queue) => [
    showBytes(queue.name),
    ...COUNTS.map((count) => queue[count]),
    showDuration(queue.oldestWaitingMs || null),
  ])
  const headings = ['queue', ...COUNTS, 'oldest waiting'].map((heading) => heading.toUpperCase())
  return {
    json: { queues: queues.map((queue) => ({ ...queue, name: toJson(queue.name) })), cursor },
    text: rows.length === 0 ? '' : renderColumns(headings, rows),
    note: rows.length === 0 ? 'no queues match' : continuation(cursor),
  }
}

export async function listJobs(
  call: CallOperation,
  name: string | undefined,
  { state, cursor, limit }: ViewFlags,
): Promise<View> {
  const page = await readJobs(call, parseShown(name ?? ''), { state, cursor, limit: Number(limit) })
  const rows = page.entries.map((entry) => showEntry('queue', entry))
  const headings = VALUE_COLUMNS.queue.map((heading) => heading.toUpperCase())
  return {
    json: { jobs: valueToJson(page), cursor: page.cursor },
    text: rows.length === 0 ? '' : renderTable(headings, rows),
    note: rows.length === 0 ? 'no jobs match' : continuation(page.cursor),
  }
}

export async function retryJobs(
  call: CallOperation,
  name: string | undefined,
  { id, all }: ViewFlags,
  send: CliSession['send'],
): Promise<View> {
  if ((id === undefined) === (all === undefined)) throw invalidArgument('pass either --id or --all')
  const key = parseShown(name ?? '')
  let retried = 0
  for await (const ids of id === undefined ? failedIds(call, key) : [[utf8ToBytes(id)]])
    for (const reply of await Promise.all(ids.map((each) => send(['holdfast.qretry', key, each]))))
      retried += Number(reply)
  if (id !== undefined && retried === 0)
    throw invalidArgument(`the queue has no failed job with the ID ${id}`)
  return { json: { retried }, text: `retried ${retried} ${retried === 1 ? 'job' : 'jobs'}\n` }
}

/** Stops at the initial count, because a retried job that fails again joins the end of the list. */
async function* failedIds(call: CallOperation, key: ByteString): AsyncGenerator<readonly string[]> {
  let remaining: number | undefined
  let cursor: string | undefined
  do {
    const page = await readJobs(call, key, { state: 'failed', cursor, limit: BATCH_JOBS_MAX })
    remaining ??= (page.jobs as QueueCounts).failed
    yield page.entries.slice(0, remaining).map(([id = '']) => id)
    remaining -= page.entries.length
    cursor = page.cursor ?? undefined
  } while (cursor !== undefined && remaining > 0)
}

async function readJobs(call: CallOperation, key: ByteString, query: ValueQuery): Promise<ValuePage> {
  const page = await call('browse.value', key, query)
  if (page.type !== 'queue') throw invalidArgument(`the key is a ${page.type}, not a queue`)
  return page
}
