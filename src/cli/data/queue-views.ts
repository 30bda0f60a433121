/** `holdfast queues`. */

import { invalidArgument } from '../../api/arguments.ts'
import { showEntry } from '../../api/browse/display.ts'
import { VALUE_COLUMNS, type ValuePage, type ValueQuery } from '../../api/browse/read-value.ts'
import type { CallNode } from '../../api/operations/table.ts'
import { type ByteString, utf8ToBytes } from '../../base/bytes.ts'
import { parseShown, showBytes } from '../../base/display/show-bytes.ts'
import { showAge } from '../../base/display/show-quantity.ts'
import type { CliSession } from '../../cli-support/cli-session.ts'
import { renderColumns } from '../../cli-support/columns.ts'
import { BATCH_JOBS_MAX } from '../../state/keys/types/queue/queue-limits.ts'
import {
  describeLimits,
  JOB_STATES,
  parseFailure,
  parseSettings,
  parseStats,
  type QueueCounts,
  type ScheduleReply,
  type Settings,
} from '../../state/keys/types/queue/queue-stats.ts'
import { continuation, findKeys, toJson, valueToJson } from './key-views.ts'
import { renderTable, type View, type ViewFlags } from './view.ts'

const COUNTS = [...JOB_STATES, 'completed'] as const

type Summary = QueueCounts & Settings & { readonly name: ByteString }

export async function listQueues(
  call: CallNode,
  pattern: string | undefined,
  flags: ViewFlags,
  send: CliSession['send'],
): Promise<View> {
  const { keys, cursor } = await findKeys(call, pattern, { ...flags, type: 'queue' })
  const queues = await Promise.all(keys.map(({ key }) => readSummary(send, key)))
  return {
    json: { queues: queues.map((queue) => ({ ...queue, name: toJson(queue.name) })), cursor },
    text: queues.length === 0 ? '' : renderSummaries(queues),
    note: queues.length === 0 ? 'no queues match' : continuation(cursor),
  }
}

export async function showQueue(
  call: CallNode,
  name: string | undefined,
  _: ViewFlags,
  send: CliSession['send'],
): Promise<View> {
  const key = await existingQueue(call, name)
  const summary = await readSummary(send, key)
  const [schedules, rows]: [object[], string[][]] = [[], []]
  let cursor = '0'
  do {
    const [next, page] = (await send(['holdfast.qlist', key, 'schedules', cursor])) as unknown as [
      string,
      ScheduleReply[],
    ]
    for (const [schedule, cron, timeZone, nextMs, data, , failed] of page) {
      const nextAt = new Date(Number(nextMs)).toISOString()
      const parsed = failed ? parseFailure(failed) : null
      const failure = parsed && { ...parsed, error: toJson(parsed.error) }
      schedules.push({
        name: toJson(schedule),
        cron: toJson(cron),
        timeZone: toJson(timeZone),
        nextAt,
        data: toJson(data),
        failure,
      })
      rows.push([schedule, cron, timeZone, nextAt, failed?.[2] ?? '-'].map(showBytes))
    }
    cursor = next
  } while (cursor !== '0')
  const table = renderTable(['SCHEDULE', 'CRON', 'TIME ZONE', 'NEXT TICK', 'LATEST ERROR'], rows)
  return {
    json: { ...summary, name: toJson(key), schedules },
    text: renderSummaries([summary]) + (rows.length === 0 ? '' : `\n${table}`),
  }
}

export async function setPaused(
  paused: boolean,
  call: CallNode,
  name: string | undefined,
  _: ViewFlags,
  send: CliSession['send'],
): Promise<View> {
  const key = await existingQueue(call, name)
  await send(['holdfast.qconfigure', key, 'paused', paused ? '1' : '0'])
  return { json: { paused }, text: `${paused ? 'paused' : 'resumed'} ${showBytes(key)}\n` }
}

/** QCONFIGURE would create a queue under a mistyped name. */
async function existingQueue(call: CallNode, name: string = ''): Promise<ByteString> {
  return (await readJobs(call, parseShown(name), { limit: 1 })).key
}

async function readSummary(send: CliSession['send'], name: ByteString): Promise<Summary> {
  const fields = (await send(['holdfast.qstats', name])) as unknown[]
  return { name, ...parseStats(fields), ...parseSettings(fields) }
}

function renderSummaries(queues: readonly Summary[]): string {
  const rows = queues.map((queue) => [
    showBytes(queue.name),
    ...COUNTS.map((count) => queue[count]),
    queue.oldestWaitingMs ? showAge(queue.oldestWaitingMs) : '-',
    [queue.paused && 'paused', describeLimits(queue)].filter(Boolean).join('; ') || '-',
  ])
  const headings = ['queue', ...COUNTS, 'oldest waiting', 'limits'].map((heading) => heading.toUpperCase())
  return renderColumns(headings, rows)
}

export async function listJobs(
  call: CallNode,
  name: string | undefined,
  { state, cursor, limit }: ViewFlags,
): Promise<View> {
  const page = await readJobs(call, parseShown(name ?? ''), { state, cursor, limit: Number(limit) })
  const rows = page.entries.map((entry) => showEntry('queue', entry))
  const headings = VALUE_COLUMNS.queue.map((heading) => heading.toUpperCase())
  return {
    json: { jobs: valueToJson(page), cursor: page.cursor },
    text: rows.length === 0 ? '' : renderTable(headings, rows),
    note: rows.length === 0 && page.cursor === null ? 'no jobs match' : continuation(page.cursor),
  }
}

export async function retryJobs(
  call: CallNode,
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
async function* failedIds(call: CallNode, key: ByteString): AsyncGenerator<readonly string[]> {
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

async function readJobs(call: CallNode, key: ByteString, query: ValueQuery): Promise<ValuePage> {
  const page = await call('browse.value', key, query)
  if (page.type !== 'queue') throw invalidArgument(`the key is a ${page.type}, not a queue`)
  return page
}
