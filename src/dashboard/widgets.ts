/** Building blocks of the page. Preact inserts every string as a text node, so names and messages are never markup. */
import { type ComponentChildren, h } from 'preact'
import type { Theme } from './use-theme.ts'

export type Tone = 'good' | 'warning' | 'critical' | 'active' | 'neutral'

export type Column<Row> = {
  readonly title: string
  readonly cell: (row: Row) => ComponentChildren
  readonly isNumeric?: true
  /** Makes the heading a link that sorts the table. `order` is present on the sorted column. */
  readonly sort?:
    | { readonly href: string; readonly order: 'ascending' | 'descending' | undefined }
    | undefined
}

export type TableOptions<Row> = {
  readonly label: string
  readonly rows: readonly Row[]
  readonly columns: readonly Column<Row>[]
  readonly empty: string
  /** The number of rows that exist, if `rows` has only the newest. */
  readonly total?: number
  /** The page number. When it changes, the table scrolls to the top. */
  readonly page?: number
}

export function logo(): ComponentChildren {
  return h('h1', null, h('img', { src: 'icon.svg', alt: '' }), 'Holdfast')
}

export function themeButton(theme: Theme, setTheme: (theme: Theme) => void): ComponentChildren {
  const onClick = (): void => setTheme(theme === 'dark' ? 'light' : 'dark')
  return h('button', { type: 'button', onClick }, theme === 'dark' ? 'Light theme' : 'Dark theme')
}

export function card(title: string, note: string, ...children: ComponentChildren[]): ComponentChildren {
  const id = title.toLowerCase().replaceAll(' ', '-')
  return h(
    'section',
    { class: 'card', id, tabIndex: -1, 'aria-labelledby': `${id}-title` },
    h('header', null, h('h2', { id: `${id}-title` }, title), h('span', { class: 'muted' }, note)),
    ...children,
  )
}

/** The wrapper takes focus, so that the arrow keys scroll a table that overflows. */
export function table<Row>({
  label,
  rows,
  columns,
  empty,
  total = rows.length,
  page,
}: TableOptions<Row>): ComponentChildren {
  if (rows.length === 0) return h('p', { class: 'empty' }, empty)
  const classOf = ({ isNumeric }: Column<Row>): string | undefined => (isNumeric ? 'numeric' : undefined)
  const heading = (column: Column<Row>) =>
    h(
      'th',
      { scope: 'col', class: classOf(column), 'aria-sort': column.sort?.order },
      column.sort === undefined ? column.title : h('a', { href: column.sort.href }, column.title),
    )
  const line = (row: Row) =>
    h(
      'tr',
      null,
      columns.map((column) => h('td', { class: classOf(column) }, column.cell(row))),
    )
  return h(
    'div',
    { key: page, class: 'table', tabIndex: 0, role: 'group', 'aria-label': `${label} table` },
    h(
      'table',
      { 'aria-label': label },
      h('thead', null, h('tr', null, columns.map(heading))),
      h('tbody', null, rows.map(line)),
    ),
    total > rows.length && h('p', { class: 'empty' }, `Showing the newest ${rows.length} of ${total}.`),
  )
}

export function badge(tone: Tone, text: string): ComponentChildren {
  return h('span', { class: `badge ${tone}` }, text)
}

export function named(name: string, detail: string): ComponentChildren {
  return [h('span', { class: 'name' }, name), detailLine(detail)]
}

export function detailLine(text: string): ComponentChildren {
  return text !== '' && h('div', { class: 'detail' }, text)
}

/** An application's error, with its line breaks. */
export function errorText(text: string): ComponentChildren {
  return h('div', { class: 'error-text' }, text)
}

export function progressBar(percent: number): ComponentChildren {
  return h(
    'span',
    { class: 'progress' },
    h('progress', { max: 100, value: percent, 'aria-label': 'Progress' }),
    `${percent}%`,
  )
}

/** Shows the `backticked` parts of the node's own advice as code. */
export function withCode(text: string): ComponentChildren {
  return text.split('`').map((part, at) => (at % 2 === 0 ? part : h('code', null, part)))
}
