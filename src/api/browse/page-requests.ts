/** The requests of the dashboard's data browser: each converts its parameters, calls one operation, and formats the result. */

import { utf8ToBytes } from '../../base/bytes.ts'
import { parseShown, showBytes, showLines, showText } from '../../base/display/show-bytes.ts'
import type { DataReplies, Entry, KeySummary, RowsView } from '../../dashboard/data-types.ts'
import { mayOpenDashboard } from '../../server/monitoring/http/dashboard-login.ts'
import type { Principal } from '../../state/auth/access.ts'
import { SCAN_POSITION_END } from '../../state/keys/record-keys.ts'
import { invalidArgument } from '../arguments.ts'
import { readFittingPage } from '../fitting-page.ts'
import type { CallNode } from '../operations/table.ts'
import { isPlainText, shorten, showCell, showEntryInPage, showJson } from './display.ts'
import type { KeyInfo } from './list-keys.ts'
import type { RowTable } from './read-rows.ts'
import { VALUE_COLUMNS } from './read-value.ts'
import { referenceOf } from './row-references.ts'
import type { SearchResult } from './search-rows.ts'

type PageRequest = {
  readonly call: CallNode
  readonly query: ReadonlyMap<string, string>
  readonly principal: Principal
}

const PAGE_ITEMS = 50
const SEARCH_HITS = 25
const CELL_LENGTH_MAX = 200
const ELEMENT_LENGTH_MAX = 10_000
const FIELD_LENGTH_MAX = 1_000_000
/** The maximum number of columns shown. Each row can have different dynamic fields, so their total is otherwise unbounded. */
const COLUMNS_MAX = 64

export const PAGE_REQUESTS: {
  readonly [Name in keyof DataReplies]: (request: PageRequest) => Promise<DataReplies[Name]>
} = {
  session: async ({ principal }) => ({ user: principal.name, mayOpenCluster: mayOpenDashboard(principal) }),
  async keys({ call, query }) {
    const limit = Math.min(PAGE_ITEMS, Number(query.get('limit') ?? PAGE_ITEMS))
    const { keys, cursor, namesake } = await call('browse.keys', {
      pattern: parseShown(query.get('pattern') || '*'),
      type: query.get('type'),
      cursor: query.get('cursor'),
      limit,
    })
    const percent = cursor === null ? 100 : Math.floor((100 * Number(cursor)) / SCAN_POSITION_END)
    const listed = namesake === undefined ? keys : [namesake, ...keys]
    return { keys: listed.map(summarizeKey), cursor, missing: limit - keys.length, percent }
  },
  async value({ call, query }) {
    const key = parseShown(required(query, 'key'))
    const page = await call('browse.value', key, {
      cursor: query.get('cursor'),
      state: query.get('state'),
      limit: PAGE_ITEMS,
    })
    const { type, cursor } = page
    const entries = page.entries.map((entry, at) => {
      const isWhole = type === 'string' || query.get('whole') === String(at)
      return fit(showEntryInPage(type, entry), isWhole ? Number.POSITIVE_INFINITY : ELEMENT_LENGTH_MAX)
    })
    return { ...summarizeKey(page), columns: VALUE_COLUMNS[type], entries, cursor }
  },
  databases: ({ call }) => call('browse.databases'),
  collections: async ({ call }) => (await call('list')).sort(),
  schema: ({ call, query }) => call('browse.describe', required(query, 'collection')),
  count: ({ call, query }) =>
    call('count', required(query, 'collection'), { filter: query.get('filter') ?? '' }),
  async rows({ call, query }) {
    const name = required(query, 'collection')
    const [filter, text, like, field] = ['filter', 'text', 'like', 'field'].map((key) => query.get(key))
    if (text !== undefined || like !== undefined) {
      const found = await readFittingPage(SEARCH_HITS, (limit) =>
        call('browse.search', name, { filter, text, like, field, limit, highlight: true }),
      )
      return { ...summarizeRows(found), field: found.field, cursor: null }
    }
    const sort = query.get('sort')
    const orderBy =
      sort === undefined ? undefined : ({ [sort]: query.get('order') === 'desc' ? 'desc' : 'asc' } as const)
    const page = await readFittingPage(PAGE_ITEMS, (limit) =>
      call('browse.rows', name, { filter, after: query.get('cursor'), limit, orderBy }),
    )
    return { ...summarizeRows(page), field: null, cursor: page.next }
  },
  async row({ call, query }) {
    const selection = { id: required(query, 'id'), fields: ['*'], limit: 1 }
    const page = await call('browse.rows', required(query, 'collection'), selection)
    const fields = page.rows.flatMap((row) =>
      page.columns.map((name, at) => {
        const value = row[name]
        const isText = isPlainText(value, page.typedColumns.includes(name))
        const cells = [showText(name), isText ? showLines(utf8ToBytes(value)) : showJson(value)]
        return fit(cells, query.get('whole') === String(at) ? Number.POSITIVE_INFINITY : FIELD_LENGTH_MAX)
      }),
    )
    return { fields, links: page.links ?? [] }
  },
}

function fit(cells: readonly string[], length: number): Entry {
  return {
    cells: cells.map((cell) => shorten(cell, length)),
    isCut: cells.some((cell) => cell.length > length),
  }
}

function required(query: ReadonlyMap<string, string>, name: string): string {
  const value = query.get(name)
  if (value === undefined) throw invalidArgument(`the parameter ${name} is missing`)
  return value
}

function summarizeKey({ key, type, size, ttlMs }: KeyInfo): KeySummary {
  return { key: showBytes(key), type, size, ttlMs }
}

function summarizeRows(table: RowTable & Partial<SearchResult>): Omit<RowsView, 'field' | 'cursor'> {
  const { scores = [], highlights } = table
  const columns = table.columns.slice(0, COLUMNS_MAX)
  const rows = table.rows.map((row, at) => ({
    id: referenceOf(table, row),
    ...(at < scores.length && { score: String(scores[at]) }),
    ...(highlights !== undefined && {
      excerpt: { column: highlights.column, parts: (highlights.excerpts[at] ?? []).map(showText) },
    }),
    cells: columns.map((name) =>
      Object.hasOwn(row, name)
        ? shorten(showCell(row[name], table.typedColumns.includes(name)), CELL_LENGTH_MAX)
        : '',
    ),
  }))
  return { columns: columns.map(showText), rows, searchFields: table.searchFields }
}
