/** Queues, tables, their snapshots, restore jobs and backups. */
import { type ComponentChildren, h } from 'preact'
import { formatBytes, formatCount, formatDuration, formatTime, MISSING } from './format.ts'
import type { BackupView, DashboardState, QueueView } from './state.ts'
import { linkTo } from './use-route.ts'
import { badge, card, detailLine, errorText, named, progressBar, type Tone, table } from './widgets.ts'

const TONES: Readonly<Record<string, Tone>> = {
  archiving: 'good',
  committed: 'good',
  completed: 'good',
  damaged: 'critical',
  failed: 'critical',
  lagging: 'critical',
  lost: 'critical',
  missing: 'critical',
  overdue: 'warning',
  running: 'active',
  sound: 'good',
  unknown: 'warning',
}

function stateBadge(state: string): ComponentChildren {
  const text = state.toLowerCase()
  return badge(TONES[text] ?? 'neutral', text)
}

export function queuesCard({ queues, hasAllQueues, health }: DashboardState): ComponentChildren {
  const link = ({ name, db }: QueueView): ComponentChildren =>
    h(
      'a',
      { href: `../data/${linkTo({ db: String(db), type: 'queue', key: name })}` },
      named(name, db === 0 ? '' : `database ${db}`),
    )
  const unreadable = ({ staleMs }: QueueView): ComponentChildren =>
    staleMs !== undefined && [
      ' ',
      badge('warning', 'cannot be read'),
      detailLine(`counts from ${formatDuration(staleMs)} ago`),
    ]
  const whyNone =
    health === 'unavailable'
      ? 'The queues cannot be read while a group has no leader.'
      : 'Searching for queues…'
  return card(
    'Queues',
    hasAllQueues || queues.length === 0
      ? 'open a queue for its jobs and errors'
      : 'the list may be incomplete',
    table({
      label: 'Queues',
      rows: queues,
      empty: hasAllQueues ? 'No queues.' : whyNone,
      columns: [
        { title: 'Name', cell: (queue) => [link(queue), unreadable(queue)] },
        { title: 'Waiting', isNumeric: true, cell: ({ waiting }) => formatCount(waiting) },
        { title: 'Delayed', isNumeric: true, cell: ({ delayed }) => formatCount(delayed) },
        { title: 'Active', isNumeric: true, cell: ({ active }) => formatCount(active) },
        {
          title: 'Failed',
          isNumeric: true,
          cell: ({ failed }) => (failed === 0 ? 0 : badge('critical', formatCount(failed))),
        },
        { title: 'Completed', isNumeric: true, cell: ({ completed }) => formatCount(completed) },
        {
          title: 'Oldest waiting',
          isNumeric: true,
          cell: ({ oldestWaitingMs }) => formatDuration(oldestWaitingMs || null),
        },
        {
          title: 'Limits',
          cell: ({ paused, limits }) =>
            paused ? [badge('warning', 'paused'), ' ', limits] : limits || MISSING,
        },
      ],
    }),
  )
}

export function schedulesCard({ queues }: DashboardState): ComponentChildren {
  const rows = queues.flatMap(({ name: queue, schedules = [] }) =>
    schedules.map((each) => ({ ...each, queue })),
  )
  if (rows.length === 0) return null
  return card(
    'Schedules',
    'failing schedules first',
    table({
      label: 'Schedules',
      rows: rows.sort((left, right) => Number(left.error === null) - Number(right.error === null)),
      empty: '',
      columns: [
        { title: 'Name', cell: ({ name, queue }) => named(name, queue) },
        { title: 'Pattern', cell: ({ cron, timeZone }) => named(cron, timeZone) },
        { title: 'Next tick', cell: ({ nextMs }) => formatTime(nextMs) },
        {
          title: 'Latest error',
          cell: ({ error }) => (error === null ? MISSING : [badge('critical', 'failing'), errorText(error)]),
        },
      ],
    }),
  )
}

export function tablesCard({ collections: tables }: DashboardState): ComponentChildren {
  return card(
    'Tables',
    '',
    table({
      label: 'Tables',
      rows: tables.items,
      total: tables.total,
      empty: 'No tables. Create one with db.tables.create().',
      columns: [
        {
          title: 'Name',
          cell: ({ name, description, database }) => [
            h(
              'a',
              {
                class: 'name',
                href: `../data/${linkTo({ view: 'collections', database, collection: name })}`,
              },
              name,
            ),
            detailLine(description),
          ],
        },
        { title: 'Database', cell: ({ database }) => database },
        {
          title: 'State',
          cell: ({ isLoaded }) => (isLoaded ? badge('good', 'loaded') : badge('neutral', 'not loaded')),
        },
        { title: 'Vector fields', cell: ({ vectorFields }) => vectorFields.join('; ') },
        { title: 'Shards', isNumeric: true, cell: ({ shards }) => shards },
        { title: 'Rows', isNumeric: true, cell: ({ rows }) => formatCount(rows) },
      ],
    }),
  )
}

export function snapshotsCard({ snapshots }: DashboardState): ComponentChildren {
  return card(
    'Snapshots',
    '',
    table({
      label: 'Snapshots',
      rows: snapshots.items,
      total: snapshots.total,
      empty: 'No table snapshots.',
      columns: [
        { title: 'Name', cell: ({ name, description }) => named(name, description) },
        { title: 'Table', cell: ({ collection: tableName }) => tableName },
        {
          title: 'State',
          cell: ({ state, progress, problem }) => [
            state === 'PENDING' ? progressBar(progress) : stateBadge(state),
            detailLine(problem),
          ],
        },
        { title: 'Created', cell: ({ createdMs }) => formatTime(createdMs) },
        { title: 'Size', isNumeric: true, cell: ({ storedBytes }) => formatBytes(storedBytes) },
      ],
    }),
  )
}

export function jobsCard({ jobs }: DashboardState): ComponentChildren {
  return card(
    'Restore jobs',
    '',
    table({
      label: 'Restore jobs',
      rows: jobs.items,
      total: jobs.total,
      empty: 'No restore jobs.',
      columns: [
        { title: 'Job', cell: ({ id }) => id },
        { title: 'Source', cell: ({ source }) => source },
        { title: 'Target', cell: ({ target }) => target },
        {
          title: 'State',
          cell: ({ state, progress, reason }) => [
            state === 'InProgress' ? progressBar(progress) : stateBadge(state),
            detailLine(reason),
          ],
        },
        { title: 'Duration', isNumeric: true, cell: ({ elapsedMs }) => formatDuration(elapsedMs) },
      ],
    }),
  )
}

export function backupsCard({ backups, timeMs: nowMs }: DashboardState): ComponentChildren {
  const ages = ({ times }: BackupView): ComponentChildren =>
    times.map(({ label, timeMs }) => [
      h('div', null, `${label} ${formatDuration(Math.max(0, nowMs - timeMs))} ago`),
      detailLine(formatTime(timeMs)),
    ])
  return card(
    'Backups',
    'the newest scheduled backup, and the latest run of each node since it started',
    table({
      label: 'Backups',
      rows: backups,
      empty: 'No backup is scheduled, and none has run since the nodes started.',
      columns: [
        { title: 'State', cell: ({ state }) => stateBadge(state) },
        { title: 'Location', cell: ({ location, detail }) => [location, detailLine(detail)] },
        { title: 'Node', cell: ({ node }) => node || MISSING },
        { title: 'Time', cell: ages },
        { title: 'Written', isNumeric: true, cell: ({ storedBytes }) => formatBytes(storedBytes) },
      ],
    }),
  )
}
