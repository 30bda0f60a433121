/** The keys that match a pattern, and the value of the selected one. */
import { type ComponentChildren, h } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { DataReplies, Entry, KeySummary } from './data-types.ts'
import {
  choice,
  counted,
  form,
  indentJson,
  List,
  Panel,
  pager,
  results,
  showAllButton,
  textBox,
} from './data-widgets.ts'
import { formatBytes, formatDuration, formatTime, MISSING } from './format.ts'
import { type Paged, useApply, usePages } from './use-data.ts'
import { linkTo, navigate, type Route } from './use-route.ts'
import { badge, type Column, detailLine, errorText, table } from './widgets.ts'

/** A type's index in this list selects its colour. */
const TYPES = ['string', 'hash', 'list', 'set', 'zset', 'stream', 'queue']
const DATABASES = Array.from({ length: 16 }, (_, at) => String(at))
const ALL = 'all'
const JOB_STATES = ['failed', 'retrying', 'active', 'waiting', 'delayed']
/** The panel is too narrow for a column for each field of a job. */
const JOB_COLUMNS: readonly Column<readonly string[]>[] = [
  {
    title: 'Job',
    cell: ([id, state = '', attempt, runAt = '']) => [
      h('div', { class: 'stored' }, id),
      badge(state === 'failed' ? 'critical' : 'neutral', `${state}, attempt ${attempt}`),
      detailLine(`Due ${formatTime(Date.parse(runAt))}`),
    ],
  },
  {
    title: 'Error and data',
    cell: ([, , , , error = '', data]) => [
      error !== '' && [detailLine('Error'), errorText(error)],
      detailLine('Data'),
      h('div', { class: 'stored' }, data),
    ],
  },
]

export function KeysView({ route }: { readonly route: Route }): ComponentChildren {
  const { db, pattern, type, key } = route
  const pages = usePages('keys', { db, pattern, type }, route, 'after')
  const apply = useApply({ db: db ?? '0', pattern, type }, route)
  const submit = (read: (name: string) => string | undefined): void =>
    apply({
      db: read('db'),
      pattern: read('pattern'),
      type: read('type') === ALL ? undefined : read('type'),
    })
  const link = ({ key: name }: KeySummary): ComponentChildren => {
    const href = linkTo({ ...route, key: name, state: undefined, valueAfter: undefined })
    return h('a', { class: 'stored', href, 'data-name': name, 'aria-current': name === key }, name)
  }
  const expiry = ({ ttlMs }: KeySummary): ComponentChildren =>
    ttlMs === null ? MISSING : h(Countdown, { endMs: pages.readMs + ttlMs })
  return h(
    'div',
    { class: 'split' },
    h(
      List,
      { label: 'Keys', selected: key },
      form(
        submit,
        textBox('Pattern', 'pattern', pattern, 'user:*'),
        choice('Type', 'type', type ?? ALL, [ALL, ...TYPES]),
        choice('Database', 'db', db ?? '0', DATABASES),
        h('button', { type: 'submit', class: 'primary' }, 'Scan'),
      ),
      keysPager(pages),
      results(pages, ({ keys }) =>
        table({
          label: 'Keys',
          rows: keys,
          page: pages.page,
          empty: emptyNote(pages, pattern),
          columns: [
            { title: 'Key', cell: link },
            { title: 'Type', cell: (row) => typeBadge(row.type) },
            { title: 'Size', isNumeric: true, cell: formatSize },
            { title: 'Expires in', isNumeric: true, cell: expiry },
          ],
        }),
      ),
    ),
    key !== undefined && h(ValuePanel, { key: `${db} ${key}`, route }),
  )
}

function emptyNote({ isLoading, page }: Paged<unknown>, pattern = '*'): string {
  if (isLoading) return 'Scanning…'
  if (page > 1) return 'No further keys.'
  return /[*?[]/.test(pattern) ? 'No keys match.' : 'No key has this name. Add * to match a prefix.'
}

function keysPager(pages: Paged<DataReplies['keys']>): ComponentChildren {
  const { reply, failure } = pages
  if (reply === null || failure !== null) return pager(pages, '')
  const isPartial = reply.missing > 0 && reply.cursor !== null
  const progress = isPartial ? `Scanned ${reply.percent}% of the keyspace…` : undefined
  return pager(pages, `${counted(reply.keys.length, 'key')} on this page`, progress)
}

function ValuePanel({ route }: { readonly route: Route }): ComponentChildren {
  const { db, key = '', state } = route
  // The entry that is shown in full belongs to one page, which the URL identifies.
  const [opened, setOpened] = useState({ page: '', at: 0 })
  const page = linkTo({ state, valueAfter: route.valueAfter })
  const whole = opened.page === page ? String(opened.at) : undefined
  const pages = usePages('value', { db, key, state, whole }, route, 'valueAfter')
  const show = (value: DataReplies['value']): ComponentChildren => [
    h(
      'p',
      { class: 'facts' },
      typeBadge(value.type),
      h('span', null, formatSize(value)),
      h(
        'span',
        null,
        value.ttlMs === null
          ? 'No expiry'
          : h(Countdown, { endMs: pages.readMs + value.ttlMs, prefix: 'Expires in ' }),
      ),
    ),
    value.type === 'string'
      ? h('pre', { class: 'stored', tabIndex: 0 }, indentJson(value.entries[0]?.cells[0] ?? ''))
      : table({
          label: 'Value',
          rows: value.entries,
          page: pages.page,
          empty: `No ${value.type === 'queue' ? 'jobs' : 'elements'} on this page.`,
          columns: entryColumns(value, (at) => setOpened({ page, at })),
        }),
  ]
  const closeLink = linkTo({ ...route, key: undefined, state: undefined, valueAfter: undefined })
  const filter = (pages.reply?.type === 'queue' || state !== undefined) && stateFilter(route)
  return h(Panel, { label: 'Value', title: key, closeLink }, filter, pager(pages, ''), results(pages, show))
}

function stateFilter(route: Route): ComponentChildren {
  return form(
    (read) =>
      navigate({ ...route, state: read('state') === ALL ? undefined : read('state'), valueAfter: undefined }),
    choice('State', 'state', route.state ?? ALL, [ALL, ...JOB_STATES]),
  )
}

/** The last column of a shortened entry has a button that calls `showAll` with the entry's position. */
function entryColumns(value: DataReplies['value'], showAll: (at: number) => void): readonly Column<Entry>[] {
  const plain = (title: string, at: number): Column<readonly string[]> => ({
    title,
    cell: (cells) => h('div', { class: 'stored' }, cells[at]),
  })
  const columns = value.type === 'queue' ? JOB_COLUMNS : value.columns.map(plain)
  return columns.map(({ title, cell }, at) => ({
    title,
    cell: (entry) => [
      cell(entry.cells),
      entry.isCut && at === columns.length - 1 && showAllButton(() => showAll(value.entries.indexOf(entry))),
    ],
  }))
}

/** The time until a key expires. */
function Countdown({
  endMs,
  prefix = '',
}: {
  readonly endMs: number
  readonly prefix?: string
}): ComponentChildren {
  const [, setTickMs] = useState(0)
  useEffect(() => {
    const timer = setInterval(() => setTickMs(Date.now()), 1_000)
    return () => clearInterval(timer)
  }, [])
  const remainingMs = endMs - Date.now()
  return remainingMs > 0 ? prefix + formatDuration(remainingMs) : 'Expired'
}

function typeBadge(type: string): ComponentChildren {
  return h('span', { class: `badge series-${TYPES.indexOf(type)}` }, type)
}

function formatSize({ type, size }: KeySummary): string {
  if (type === 'queue') return counted(size, 'job')
  return type === 'string' ? formatBytes(size) : counted(size, type === 'hash' ? 'field' : 'item')
}
