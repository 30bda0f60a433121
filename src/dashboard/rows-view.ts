/** The rows of a table: paged in the order of a column, or ranked by a text search or by similarity to one row. */
import { type ComponentChildren, h } from 'preact'
import { useState } from 'preact/hooks'
import type { FieldView, LinkView, RowSummary, RowsView as Rows } from './data-types.ts'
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
import { useApply, useData, usePages } from './use-data.ts'
import { linkTo, type Route } from './use-route.ts'
import { type Column, table } from './widgets.ts'

type Props = { readonly route: Route; readonly fields: readonly FieldView[] }

/** With these metrics, a lower score is better. */
const DISTANCES = ['L2', 'HAMMING', 'JACCARD']

export function RowsView({ route, fields }: Props): ComponentChildren {
  const { view, database, collection: tableName, filter, text, like, field, id, sort, order } = route
  const query = { database, collection: tableName, filter, text, like, field, sort, order }
  const pages = usePages('rows', query, route, 'after')
  const count = useData('count', { database, collection: tableName, filter })
  const apply = useApply({ view, ...query }, route)
  const searchFields = pages.reply?.searchFields ?? []
  // Take them from the schema, because a user who may only search gets no rows before the first search.
  const textFields = fields.filter(({ isFullText }) => isFullText).map(({ name }) => name)
  const isSearch = text !== undefined || like !== undefined
  const choices = text === undefined ? searchFields.map(({ name }) => name) : textFields
  const submit = (read: (name: string) => string | undefined): void => {
    const words = read('text')
    const chosen = read('field') === (pages.reply?.field ?? undefined) ? field : read('field')
    // New words replace a search for similar rows, whose field may not be one of text.
    const search =
      words === text
        ? { field: chosen }
        : { text: words, like: undefined, field: words && textFields.find((name) => name === chosen) }
    apply({ view, ...query, ...search, filter: read('filter') })
  }
  const total =
    count.reply === null || count.failure !== null || count.isLoading ? '' : counted(count.reply, 'row')
  const best = pages.failure === null ? `${pages.reply?.rows.length} best of ${total || 'all rows'}` : ''
  return h(
    'div',
    { class: 'split rows' },
    h(
      List,
      { label: 'Rows', selected: id },
      form(
        submit,
        (text !== undefined || textFields.length > 0) &&
          textBox('Text search', 'text', text, 'Words to find'),
        textBox(
          'Filter',
          'filter',
          filter,
          exampleFilter(fields),
          filter !== undefined && count.failure !== null && pages.failure !== null,
        ),
        isSearch && choices.length > 1 && choice('Search field', 'field', pages.reply?.field ?? '', choices),
        h('button', { type: 'submit', class: 'primary' }, 'Apply'),
      ),
      like !== undefined && similarityNote(route),
      pager(pages, isSearch ? best : total),
      results(pages, (reply) =>
        table({
          label: 'Rows',
          rows: reply.rows,
          page: pages.page,
          empty: filter === undefined && !isSearch ? 'The table is empty.' : 'No rows match.',
          columns: columnsOf(reply, route, fields),
        }),
      ),
    ),
    id !== undefined && h(RowPanel, { key: id, route, isSearchable: searchFields.length > 0 }),
  )
}

function exampleFilter(fields: readonly FieldView[]): string {
  const number = fields.findLast(({ type }) => /^(Int\d+|Float|Double)$/.test(type))
  return number === undefined ? `${fields[0]?.name ?? 'name'} like "a%"` : `${number.name} > 10`
}

function similarityNote(route: Route): ComponentChildren {
  const all = linkTo({ ...route, like: undefined, field: undefined })
  return h(
    'p',
    { class: 'facts' },
    h('span', null, 'Similar to row ', h('strong', { class: 'stored' }, route.like)),
    h('a', { href: all }, 'Show all rows'),
  )
}

function similarLink(route: Route, id: string, className: string): ComponentChildren {
  const field = route.like === undefined ? undefined : route.field
  const href = linkTo({ ...route, like: id, field, text: undefined, id: undefined, after: undefined })
  return h('a', { class: className, href }, 'Find similar')
}

function highlighted(parts: readonly string[]): ComponentChildren {
  return h(
    'span',
    { class: 'cell excerpt', dir: 'auto' },
    parts.map((part, at) => (at % 2 === 0 ? part : h('mark', null, part))),
  )
}

/** The first column is the primary key. */
function columnsOf(reply: Rows, route: Route, fields: readonly FieldView[]): Column<RowSummary>[] {
  const [key = '', ...others] = reply.columns
  const isText = reply.searchFields.some((field) => field.name === reply.field && field.isText)
  const metric = isText ? 'BM25' : (fields.find(({ name }) => name === reply.field)?.index?.metric ?? null)
  const title = metric === null ? 'Score' : `${DISTANCES.includes(metric) ? 'Distance' : 'Score'} (${metric})`
  const score = (row: RowSummary): ComponentChildren =>
    h('strong', { title: row.score }, Number(row.score).toFixed(4))
  const open = ({ id, cells }: RowSummary): ComponentChildren =>
    h(
      'a',
      { class: 'stored', href: linkTo({ ...route, id }), 'data-name': id, 'aria-current': id === route.id },
      cells[0],
    )
  const sortBy = (name: string): Column<RowSummary>['sort'] => {
    if (reply.field !== null || !fields.some((field) => field.name === name && field.isSortable))
      return undefined
    const order =
      name !== (route.sort ?? key) ? undefined : route.order === 'desc' ? 'descending' : 'ascending'
    return {
      order,
      href: linkTo({
        ...route,
        sort: name,
        order: order === 'ascending' ? 'desc' : undefined,
        after: undefined,
      }),
    }
  }
  return [
    { title: key, cell: open, sort: sortBy(key) },
    ...(reply.field === null ? [] : [{ title, cell: score }]),
    ...others.map((name, at) => ({
      title: name,
      sort: sortBy(name),
      cell: ({ cells, excerpt }: RowSummary) =>
        excerpt?.column === name && excerpt.parts.length > 0
          ? highlighted(excerpt.parts)
          : h('span', { class: 'cell', title: cells[at + 1] }, cells[at + 1]),
    })),
    // An open row narrows the table, where the sticky link would cover a column. The row's panel has the link.
    ...(reply.searchFields.length === 0 || route.id !== undefined
      ? []
      : [{ title: '', cell: ({ id }: RowSummary) => similarLink(route, id, 'action') }]),
  ]
}

function linkLine(
  { view, database }: Route,
  { to, table: name, fields, filter, id }: LinkView,
): ComponentChildren {
  const link = h('a', { href: linkTo({ view, database, collection: name, filter, id }) }, name)
  const names = h('code', null, fields.join(', '))
  const words =
    to === 'parent'
      ? [names, ' refers to a row of ', link]
      : ['Rows of ', link, ' that refer to this one by ', names]
  return h('p', { class: 'facts' }, h('span', null, words))
}

function RowPanel({
  route,
  isSearchable,
}: {
  readonly route: Route
  readonly isSearchable: boolean
}): ComponentChildren {
  const { database, collection: tableName, id = '' } = route
  const [whole, setWhole] = useState<string>()
  const row = useData('row', { database, collection: tableName, id, whole })
  return h(
    Panel,
    { label: 'Row', title: `Row ${id}`, closeLink: linkTo({ ...route, id: undefined }) },
    results(row, ({ fields, links }) =>
      fields.length === 0
        ? h('p', { class: 'empty' }, 'The row does not exist.')
        : [
            isSearchable && h('p', { class: 'facts' }, similarLink(route, id, 'button primary')),
            links.map((link) => linkLine(route, link)),
            h(
              'dl',
              { class: 'fields' },
              fields.map(({ cells: [name, value = ''], isCut }, at) => [
                h('dt', null, name),
                h('dd', { class: 'stored' }, indentJson(value)),
                isCut &&
                  h(
                    'dd',
                    null,
                    showAllButton(() => setWhole(String(at))),
                  ),
              ]),
            ),
          ],
    ),
  )
}
