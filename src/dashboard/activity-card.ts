/** The running row calls, the costliest queries and the load by bucket, as in `holdfast top`. */
import type { ComponentChildren } from 'preact'
import { formatCount, formatLatency, MISSING } from './format.ts'
import type { BucketLoad, DashboardState, QueryTotals, QueryView, RunningCall } from './state.ts'
import { badge, type Column, card, named, table } from './widgets.ts'

const ROWS_MAX = 16

const TABLE: Column<QueryView | BucketLoad> = {
  title: 'Table',
  cell: (row) => named(row.table, `${row.database} via ${row.node}`),
}
const QUERY: readonly Column<QueryView>[] = [
  TABLE,
  { title: 'Query', cell: ({ operation, shape }) => named(operation, shape) },
]
const LOAD = [numeric('Calls', 'calls'), numeric('Total time', 'totalMs', formatLatency)] as const
const TOTALS: readonly Column<QueryTotals>[] = [
  ...QUERY,
  caller('Slowest client'),
  ...LOAD,
  numeric('Examined', 'rowsExamined'),
  numeric('Returned', 'rowsReturned'),
  numeric('Conflicts', 'conflicts'),
  numeric('Abandoned', 'abandoned'),
  {
    title: 'Missing index',
    cell: ({ index }) => (index.length > 0 ? badge('warning', index.join(', ')) : MISSING),
  },
]
const RUNNING: readonly Column<RunningCall>[] = [
  { title: 'ID', cell: ({ id }) => id },
  ...QUERY,
  caller('Client'),
  numeric('Age', 'ageMs', formatLatency),
]
const BUCKETS: readonly Column<BucketLoad>[] = [TABLE, numeric('Bucket', 'bucket'), ...LOAD]

/** The running calls come last, because their number changes with every poll and would move anything below them. */
export function activityCards({ activity }: DashboardState): ComponentChildren {
  const { running, queries, buckets, missingNodes } = activity
  const list = <Row>(title: string, note: string, rows: readonly Row[], columns: readonly Column<Row>[]) => {
    const notes = [note]
    if (rows.length > ROWS_MAX) notes.push(`${ROWS_MAX} of ${rows.length}`)
    if (missingNodes.length > 0) notes.push(`without ${missingNodes.join(', ')}`)
    const empty = `No ${title.toLowerCase()}.`
    return card(
      title,
      notes.join(', '),
      table({ label: title, rows: rows.slice(0, ROWS_MAX), columns, empty }),
    )
  }
  return [
    list('Activity', 'costliest queries of the last minute', queries, TOTALS),
    buckets.length > 0 && list('Load by bucket', 'last minute', buckets, BUCKETS),
    list('Running calls', 'oldest first', running, RUNNING),
  ]
}

function caller(title: string): Column<QueryView> {
  return { title, cell: ({ client, user }) => named(client || MISSING, user) }
}

function numeric<Key extends string>(
  title: string,
  key: Key,
  format = formatCount,
): Column<Record<Key, number>> {
  return { title, isNumeric: true, cell: (row) => format(row[key]) }
}
