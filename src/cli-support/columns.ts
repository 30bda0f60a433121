/** Formats a text table: two spaces between columns, numbers right-aligned. Widths are in terminal columns. */
import assert from 'node:assert/strict'
import displayWidth from 'fast-string-width'

export type Cell = string | number

export function renderColumns(headings: readonly string[], rows: readonly (readonly Cell[])[]): string {
  for (const row of rows) assert(row.length === headings.length)
  const widths = headings.map((heading, column) =>
    rows.reduce((width, row) => Math.max(width, displayWidth(String(row[column]))), displayWidth(heading)),
  )
  const render = (cells: readonly Cell[], isRight: (column: number) => boolean): string => {
    const padded = cells.map((cell, column) => {
      const padding = ' '.repeat((widths[column] ?? 0) - displayWidth(String(cell)))
      return isRight(column) ? `${padding}${cell}` : `${cell}${padding}`
    })
    return `${padded.join('  ').trimEnd()}\n`
  }
  const isNumeric = (column: number): boolean =>
    rows.length > 0 && rows.every((row) => typeof row[column] === 'number')
  return render(headings, isNumeric) + rows.map((row) => render(row, isNumeric)).join('')
}
