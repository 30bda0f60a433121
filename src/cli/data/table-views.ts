/** `holdfast tables list`, `describe`, `query` and `search`. */
import { invalidArgument } from '../../api/arguments.ts'
import type { TableDescription } from '../../api/browse/describe-table.ts'
import { showCell } from '../../api/browse/display.ts'
import type { RowSelection, RowTable } from '../../api/browse/read-rows.ts'
import { readFittingPage } from '../../api/fitting-page.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { CallNode } from '../../api/operations/table.ts'
import { showText } from '../../base/display/show-bytes.ts'
import { type Cell, renderColumns } from '../../cli-support/columns.ts'
import { quoteForShell } from '../../cli-support/target/settings.ts'
import { withoutCompoundIndexes } from '../../state/tables/catalog/compound-indexes.ts'
import type { DeclaredReference } from '../../state/tables/catalog/references.ts'
import { renderTable, type View, type ViewFlags } from './view.ts'

/** A table that is listed may still be unreadable for one of these reasons. */
const UNREADABLE = ['permissionDenied', 'collectionNotLoaded', 'collectionNotFound']

export async function listTables(call: CallNode): Promise<View> {
  const json = []
  const rows: Cell[][] = []
  for (const name of (await call('list')).sort()) {
    const [described, count] = await Promise.all([
      orNull(call('browse.describe', name)),
      orNull(call('count', name, {})),
    ])
    const vectors = (described?.fields ?? []).filter(({ isVector }) => isVector)
    json.push({ ...described, name, rows: count })
    rows.push([
      showText(name),
      count ?? '-',
      vectors.map((field) => `${field.name} ${field.type}`).join(', '),
      showText(described?.description ?? ''),
    ])
  }
  if (rows.length === 0) return { json, text: '', note: 'no tables' }
  return { json, text: renderTable(['NAME', 'ROWS', 'VECTOR FIELDS', 'DESCRIPTION'], rows) }
}

export async function describeTable(call: CallNode, name = ''): Promise<View> {
  const described = await call('browse.describe', name)
  const rows = await orNull(call('count', name, {}))
  return { json: { ...described, rows }, text: renderDescription(described, rows) }
}

function renderDescription(table: TableDescription, rows: number | null): string {
  const facts = {
    name: table.name,
    description: table.description,
    rows: String(rows ?? 'unknown: the table is not loaded, or the user may not query it'),
    shards: String(table.shards),
    aliases: table.aliases.join(', '),
    unique: table.unique?.join(', ') ?? '',
    indexes: table.indexes?.join(', ') ?? '',
    references: table.references?.map(showReference).join('; ') ?? '',
    properties: Object.entries(
      table.indexes === undefined ? table.properties : withoutCompoundIndexes(table.properties),
    )
      .map(([key, value]) => `${key}=${value}`)
      .join(', '),
  }
  const lines = Object.entries(facts)
    .filter(([, value]) => value !== '')
    .map(([label, value]) => `${`${label}:`.padEnd(13)}${showText(value)}\n`)
  const fields = table.fields.map(
    ({ name, type, declaredType = type, index, attributes, declaredAttributes = attributes, description }) =>
      [
        name,
        declaredType,
        `${index?.type ?? ''} ${index?.metric ?? ''}`.trim(),
        declaredAttributes.join(', '),
        description,
      ].map(showText),
  )
  return `${lines.join('')}\n${renderColumns(['FIELD', 'TYPE', 'INDEX', 'ATTRIBUTES', 'DESCRIPTION'], fields)}`
}

function showReference({ from, table, to, onDelete }: DeclaredReference): string {
  return `(${from.join(', ')}) to ${table}${to ? ` (${to.join(', ')})` : ''}, onDelete ${onDelete}`
}

export async function queryRows(call: CallNode, name: string | undefined, flags: ViewFlags): Promise<View> {
  const page = await readFittingPage(Number(flags.limit), (limit) =>
    call('browse.rows', name ?? '', { ...selectionOf(flags), limit, after: flags.after }),
  )
  const json = { rows: page.rows, next: page.next }
  if (page.rows.length === 0) return { json, text: '', note: 'no rows match' }
  const note = page.next === null ? undefined : `continue with --after ${quoteForShell(showText(page.next))}`
  return { json, text: renderTable(page.columns.map(showText), cellsOf(page)), note }
}

export async function searchRows(call: CallNode, name: string | undefined, flags: ViewFlags): Promise<View> {
  const { text, like, field } = flags
  if ([text, like, flags.vector].filter((given) => given !== undefined).length !== 1)
    throw invalidArgument('pass exactly one of --text, --vector and --like')
  const vector = flags.vector === undefined ? undefined : parseVector(flags.vector)
  const found = await call('browse.search', name ?? '', { ...selectionOf(flags), text, vector, like, field })
  const hits = found.rows.map((row, at) => ({ id: row[found.primaryKey], score: found.scores[at], row }))
  const json = { field: found.field, hits }
  if (hits.length === 0) return { json, text: '', note: 'no rows match' }
  const rows = cellsOf(found).map((cells, at) => cells.toSpliced(1, 0, found.scores[at]?.toFixed(4) ?? ''))
  return { json, text: renderTable(found.columns.map(showText).toSpliced(1, 0, 'SCORE'), rows) }
}

function selectionOf({ filter, fields, limit }: ViewFlags): RowSelection {
  return { filter, fields: fields?.split(',').map((name) => name.trim()), limit: Number(limit) }
}

function parseVector(text: string): unknown {
  try {
    return JSON.parse(/^\s*[[{]/.test(text) ? text : `[${text}]`)
  } catch {
    throw invalidArgument('--vector must be JSON, such as [0.1,0.2] or {"7":0.5}')
  }
}

function cellsOf({ columns, typedColumns, rows }: RowTable): Cell[][] {
  return rows.map((row) =>
    columns.map((name) => {
      const value = Object.hasOwn(row, name) ? row[name] : undefined
      return typeof value === 'number' ? value : showCell(value, typedColumns.includes(name))
    }),
  )
}

async function orNull<Result>(result: Promise<Result>): Promise<Result | null> {
  try {
    return await result
  } catch (error) {
    if (error instanceof HoldfastError && UNREADABLE.includes(error.code)) return null
    throw error
  }
}
