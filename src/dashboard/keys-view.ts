/** The keys that match a pattern, and the value of the selected one. */
import { type ComponentChildren, h } from 'preact'
import { useState } from 'preact/hooks'
import type { DataReplies, KeySummary } from './data-types.ts'
import { choice, counted, form, indentJson, Panel, pager, results, textBox } from './data-widgets.ts'
import { formatBytes, formatDuration } from './format.ts'
import { type Paged, usePages } from './use-data.ts'
import { linkTo, navigate, type Route } from './use-route.ts'
import { badge, type Column, detailLine, table } from './widgets.ts'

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
    cell: ([, , , , error, data]) => [
      h('strong', { class: 'stored' }, error),
      h('div', { class: 'stored' }, data),
    ],
  },
]

export function KeysView({ route }: { readonly route: Route }): ComponentChildren {
  const { db, pattern, type, key } = route
  const [version, setVersion] = useState(0)
  const pages = usePages('keys', { db, pattern, type }, version)
  const submit = (read: (name: string) => string | undefined): void => {
    if (read('pattern') === pattern) setVersion(version + 1)
    else navigate({ db, type, pattern: read('pattern') })
  }
  const link = (row: KeySummary): ComponentChildren =>
    h(
      'a',
      { class: 'stored', href: linkTo({ ...route, key: row.key }), 'aria-current': row.key === key },
      row.key,
    )
  return h(
    'div',
    { class: 'split' },
    h(
      'section',
      { class: 'card list', 'aria-label': 'Keys' },
      form(
        submit,
        textBox('Pattern', 'pattern', pattern, 'user:*'),
        choice('Type', type ?? ALL_TYPES, [ALL_TYPES, ...TYPES], (chosen) =>
          navigate({ db, pattern, type: chosen === ALL_TYPES ? undefined : chosen }),
        ),
        choice('Database', db ?? '0', DATABASES, (chosen) => navigate({ pattern, type, db: chosen })),
        h('button', { type: 'submit', class: 'primary' }, 'Scan'),
      ),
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
            { title: 'Expires in', isNumeric: true, cell: ({ ttlMs }) => formatDuration(ttlMs) },
          ],
        }),
      ),
      keysPager(pages),
    ),
    key !== undefined && h(ValuePanel, { key: `${db} ${key}`, route, version }),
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

function ValuePanel({
  route,
  version,
}: {
  readonly route: Route
  readonly version: number
}): ComponentChildren {
  const { db, key = '' } = route
  const pages = usePages('value', { db, key }, version)
  const show = (value: DataReplies['value']): ComponentChildren => [
    h(
      'p',
      { class: 'facts' },
      typeBadge(value.type),
      h('span', null, formatSize(value)),
      h('span', null, value.ttlMs === null ? 'No expiry' : `Expires in ${formatDuration(value.ttlMs)}`),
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
                  cell: (entry: readonly string[]) => h('span', { class: 'stored' }, entry[at]),
                })),
        }),
  ]
  const closeLink = linkTo({ ...route, key: undefined })
  return h(Panel, { label: 'Value', title: key, closeLink }, results(pages, show), pager(pages, ''))
}

function typeBadge(type: string): ComponentChildren {
  return h('span', { class: `badge series-${TYPES.indexOf(type)}` }, type)
}

function formatSize({ type, size }: KeySummary): string {
  if (type === 'queue') return counted(size, 'job')
  return type === 'string' ? formatBytes(size) : counted(size, type === 'hash' ? 'field' : 'item')
}
