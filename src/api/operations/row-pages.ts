/** The pages of `scan()`. They follow the primary key, so the node keeps no state and any node can serve the next one. */
import { isResultSizeError } from '../../collections/view/result-size.ts'
import type { Id, QueryOptions, Row } from '../api.ts'
import { invalidArgument, isPlainObject } from '../arguments.ts'
import { type ResultRows, unpackRows } from '../packed-rows.ts'
import { sizeOf } from './value-size.ts'

const FIRST_PAGE_ROWS = 64
const PAGE_ROWS_MAX = 16_384
/** The target size of a page. Each page evaluates the filter again, so pages are made as large as is practical for one reply. */
const PAGE_BYTES = 4 * 1024 * 1024

export type Cursor = { readonly after: Id; readonly limit: number }
/** `next` is null at the end. */
export type Page<Rows extends ResultRows = Row[]> = { readonly rows: Rows; readonly next: Cursor | null }

export async function readPage<Rows extends ResultRows>(
  query: (options: QueryOptions) => Promise<Rows>,
  key: string,
  options: QueryOptions,
  cursor: Cursor | null,
): Promise<Page<Rows>> {
  if (cursor !== null && !(isPlainObject(cursor) && Number.isSafeInteger(cursor.limit)))
    throw invalidArgument('the cursor of a scan is not valid')
  const remaining = cursor === null ? options : afterKey(options, key, cursor.after)
  for (let limit = cursor?.limit ?? FIRST_PAGE_ROWS; ; limit = Math.max(1, limit >> 2)) {
    try {
      const result = await query({ ...remaining, limit })
      const rows = unpackRows(result)
      if (rows.length < limit) return { rows: result, next: null }
      const fitting = Math.min(PAGE_ROWS_MAX, Math.ceil((PAGE_BYTES * rows.length) / sizeOf(rows)))
      return { rows: result, next: { after: rows.at(-1)?.[key] as Id, limit: fitting } }
    } catch (error) {
      // If these rows are much larger than those of the previous page and exceed the result size limit or the memory, retry
      // with a smaller page.
      if (!isResultSizeError(error) || limit <= 1) throw error
    }
  }
}

/**
 * Restricts the query to primary keys after `last`. Wrapping the filter in parentheses is safe: the first page parsed it on
 * its own, so its parentheses are balanced.
 */
export function afterKey(options: QueryOptions, key: string, last: Id): QueryOptions {
  const { filter = '', values } = options
  const rest = `${key} > {holdfast_scan_after}`
  return {
    ...options,
    filter: String(filter).trim() === '' ? rest : `${rest} and (${filter})`,
    values: { ...values, holdfast_scan_after: last },
  }
}
