/** The running row calls, the costliest queries and the load by bucket, as in `holdfast top`. */
import type { ComponentChildren } from 'preact'
import { formatCount, formatLatency, MISSING } from './format.ts'
import type { BucketLoad, DashboardState, QueryTotals, QueryView, RunningCall } from './state.ts'
import { type Column, card, named, table } from './widgets.ts'

const ROWS_MAX = 16

const TABLE: Column<QueryView | BucketLoad> = {
  title: 'Table',
  cell: (row) => named(row.table, `${row.database} via ${row.node}`),
}
const QUERY: readonly Column<QueryView>[] = [
  TABLE,
  { title: 'Query', cell: ({ operation, shape }) => named(operation, shape) },
  { title: 'Client', cell: ({ client, user }) => named(client || MISSING, user) },
]
const LOAD = [numeric('Calls', 'calls'), numeric('Time', 'totalMs', formatLatency)] as const
const TOTALS: readonly Column<QueryTotals>[] = [
  ...QUERY,
  ...LOAD,
  numeric('Examined', 'rowsExamined'),
  numeric('Returned', 'rowsReturned'),
  numeric('Conflicts', 'conflicts'),
  numeric('Abandoned', 'abandoned'),
  { title: 'Missing index', cell: ({ index }) => index.join(', ') || MISSING },
]
const RUNNING: readonly Column<RunningCall>[] = [
  { title: 'Running call', cell: ({ id }) => id },
  ...QUERY,
  numeric('Age', 'ageMs', formatLatency),
]
const BUCKETS: readonly Column<BucketLoad>[] = [TABLE, numeric('Bucket', 'bucket'), ...LOAD]

export function activityCard({ activity }: DashboardState): ComponentChildren {
  const { running, queries, buckets, missingNodes } = activity
  const list = <Row>(label: string, rows: readonly Row[], columns: readonly Column<Row>[]) =>
    table({ label, rows: rows.slice(0, ROWS_MAX), columns, empty: `No ${label.toLowerCase()}.` })
  return card(
    'Activity',
    `costliest of the last minute${missingNodes.length > 0 ? `, without ${missingNodes.join(', ')}` : ''}`,
    list('Recent queries', queries, TOTALS),
    list('Running calls', running, RUNNING),
    buckets.length > 0 && list('Load by bucket', buckets, BUCKETS),
  )
}

function numeric<Key extends string>(
  title: string,
  key: Key,
  format = formatCount,
): Column<Record<Key, number>> {
  return { title, isNumeric: true, cell: (row) => format(row[key]) }
}
