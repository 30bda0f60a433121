/** Names what an attempt has read and written. The transactions of one handle queue by these names after a conflict. */

import type { Id, QueryOptions } from '../../api/api.ts'
import type { Statement } from '../../api/operations/transaction-statements.ts'
import type { RowChange } from '../../api/operations/write-operations.ts'
import { partsOf } from '../../api/write-arguments.ts'
import { toWideJson } from '../../base/json/wide-json.ts'

export type Touched = { readonly read: Set<string>; readonly written: Set<string> }

/** The rows that one statement has read and written. `readIds` is null if its result may depend on any row. */
export type RowAccess = {
  readonly statement: Statement
  readonly table: number
  readonly readIds: readonly string[] | null
  readonly writtenIds: readonly Id[]
}

export const ALL_FIELDS = '*'

function rowName(table: number, id: Id, shardValue: string | undefined): string {
  return `${table} ${id}${shardValue === undefined ? '' : ` ${shardValue}`}`
}

/** The ID of the table in the name of a row or filter. */
export function tableOf(name: string): string {
  return name.split(' ', 1)[0] as string
}

export function isFilterOn(name: string, table: string): boolean {
  return name.startsWith(`${table} [`)
}

/** The names of the rows that a statement reads by ID, or else of its filter. */
export function namesReadBy(
  { statement, table, readIds }: Omit<RowAccess, 'writtenIds'>,
  shardValue: string | undefined,
): string[] {
  const ids = readIds ?? (statement[0] === 'Query' ? [toWideJson(statement)] : [])
  return ids.map((id) => rowName(table, id, shardValue))
}

/**
 * Adds a name for each accessed row and each query to `read` or `written`. `shardValue` is the attempt's tenant, if it
 * uses sharded tables.
 */
export function addTouchedRows(
  { read, written }: Touched,
  accesses: readonly RowAccess[],
  shardValue: string | undefined,
): void {
  const readFields = new Map<number, Set<string>>()
  for (const access of accesses) {
    const { statement, table, readIds, writtenIds } = access
    for (const name of namesReadBy(access, shardValue)) read.add(name)
    const seen = readFields.get(table) ?? new Set()
    readFields.set(table, seen)
    for (const field of fieldsReadBy(statement, readIds)) seen.add(field)
    if (statement[0] !== 'Query' && !commutes(statement, seen))
      for (const id of writtenIds) written.add(rowName(table, id, shardValue))
  }
}

/**
 * Whether the change only increments fields that the attempt has not read. Such changes commute, and taking turns for
 * them would serialize all writers of a hot counter.
 */
function commutes(change: RowChange, seen: ReadonlySet<string>): boolean {
  const { method, options } = partsOf(change)
  const { changes = {}, increments = [], returning } = options
  const onlyAdds = method === 'Update' && returning === undefined && Object.keys(changes).length === 0
  return onlyAdds && !seen.has(ALL_FIELDS) && !increments.some(([field]) => seen.has(field))
}

/** The fields on which the result of a statement may depend. */
function fieldsReadBy(statement: Statement, ids: readonly string[] | null): readonly string[] {
  if (ids === null) return [ALL_FIELDS]
  if (statement[0] !== 'Query') return []
  return (statement[3][1] as QueryOptions | undefined)?.fields ?? [ALL_FIELDS]
}
