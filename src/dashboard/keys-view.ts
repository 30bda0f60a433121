/** The keys that match a pattern, and the value of the selected one. */
import { type ComponentChildren, h } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { DataReplies, KeySummary } from './data-types.ts'
import { choice, counted, form, indentJson, List, Panel, pager, results, textBox } from './data-widgets.ts'
import { formatBytes, formatDuration, MISSING } from './format.ts'
import { type Paged, useApply, usePages } from './use-data.ts'
import { linkTo, type Route } from './use-route.ts'
import { badge, type Column, detailLine, errorText, table } from './widgets.ts'

/** A type's index in this list selects its colour. */
const TYPES = ['string', 'hash', 'list', 'set', 'zset', 'stream', 'queue']
const DATABASES = Array.from({ length: 16 }, (_, at) => String(at))
const ALL_TYPES = 'all'
/** The panel is too narrow for a column for each field of a job. */
const JOB_COLUMNS: readonly Column<readonly string[]>[] = [
  {
    title: 'Job',
    cell: ([id, state = '', attempt, runAt]) => [
      h('div', { class: 'stored' }, id),
      badge(state === 'failed' ? 'critical' : 'neutral', `${state}, attempt ${attempt}`),
      detailLine(runAt ?? ''),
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
      type: read('type') === ALL_TYPES ? undefined : read('type'),
    })
  const link = ({ key: name }: KeySummary): ComponentChildren => {
    const href = linkTo({ ...route, key: name, valueAfter: undefined })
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
        choice('Type', 'type', type ?? ALL_TYPES, [ALL_TYPES, ...TYPES]),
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
  const { db, key = '' } = route
  const pages = usePages('value', { db, key }, route, 'valueAfter')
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
      ? h('pre', { class: 'stored', tabIndex: 0 }, indentJson(value.entries[0]?.[0] ?? ''))
      : table({
          label: 'Value',
          rows: value.entries,
          page: pages.page,
          empty: 'No elements on this page.',
          columns:
            value.type === 'queue'
              ? JOB_COLUMNS
              : value.columns.map((title, at) => ({
                  title,
                  cell: (entry: readonly string[]) => h('div', { class: 'stored' }, entry[at]),
                })),
        }),
  ]
  const closeLink = linkTo({ ...route, key: undefined, valueAfter: undefined })
  return h(Panel, { label: 'Value', title: key, closeLink }, pager(pages, ''), results(pages, show))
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
