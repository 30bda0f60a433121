/** `holdfast top`. */
import { checkLimit } from '../../api/browse/read-command.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { CallNode } from '../../api/operations/table.ts'
import { showText } from '../../base/display/show-bytes.ts'
import { type Cell, renderColumns } from '../../cli-support/columns.ts'
import type { View, ViewFlags } from './view.ts'

type OfTable = { readonly database: string; readonly table: string }

export async function showActivity(call: CallNode, _: unknown, flags: ViewFlags): Promise<View> {
  const limit = Number(flags.limit)
  checkLimit(limit)
  const activity = await call('activity')
  const { running, queries, buckets, missingNodes } = activity
  const section = (title: string, headings: string, rows: readonly Cell[][]): string => {
    const shown = rows.slice(0, limit).map((row) => row.map(showCell))
    const count = rows.length > limit ? ` (${limit} of ${rows.length})` : ''
    return rows.length === 0 ? '' : `${title}${count}\n${renderColumns(headings.split(','), shown)}`
  }
  const sections = [
    section(
      'Running calls',
      'ID,AGE MS,CLIENT,USER,QUERY',
      running.map((one) => [one.id, one.ageMs, one.client, one.user, showQuery(one)]),
    ) || 'No running calls.\n',
    section(
      'Queries of the last minute',
      'NODE,CALLS,TOTAL MS,EXAMINED,RETURNED,CONFLICTS,ABANDONED,SLOWEST CLIENT,QUERY',
      queries.map((one) => [
        one.node,
        one.calls,
        one.totalMs,
        one.rowsExamined,
        one.rowsReturned,
        one.conflicts,
        one.abandoned,
        one.client,
        showQuery(one),
      ]),
    ) || 'No queries in the last minute.\n',
    section(
      'Missing indexes',
      'NODE,FIELDS,QUERY',
      queries.flatMap((one) =>
        one.index.length === 0 ? [] : [[one.node, one.index.join(', '), showQuery(one)]],
      ),
    ),
    section(
      'Load by bucket',
      'NODE,TABLE,BUCKET,CALLS,TOTAL MS',
      buckets.map((one) => [one.node, showTable(one), one.bucket, one.calls, one.totalMs]),
    ),
  ]
  const note = missingNodes.length === 0 ? undefined : `No report from ${missingNodes.join(', ')}.`
  return { json: activity, text: sections.filter(Boolean).join('\n'), note }
}

export async function cancelRead(call: CallNode, id = ''): Promise<View> {
  if (await call('cancelRead', id)) return { json: { cancelled: id }, text: `cancelled ${id}\n` }
  const hint = 'The call may have ended. Writes cannot be cancelled.'
  throw new HoldfastError({ code: 'parameterInvalid', message: `${id} is not a running read`, hint })
}

function showCell(cell: Cell): Cell {
  return typeof cell === 'number' ? Math.round(cell) : showText(cell) || '-'
}

function showTable({ database, table }: OfTable): string {
  return database === 'default' ? table : `${database}.${table}`
}

function showQuery(query: OfTable & { readonly operation: string; readonly shape: string }): string {
  return `${query.operation} ${showTable(query)} ${query.shape}`
}
