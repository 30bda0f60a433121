/**
 * If an attempt fills a cache with a read outside `tx`, the next attempt may take the value from there. It then makes no read
 * that its commit could check, and would overwrite the write that caused the conflict.
 *
 * So a row or key that an earlier attempt has read outside `tx`, and that the last one overwrites without reading it, must
 * still be unchanged. Otherwise the transaction fails, because further attempts would find the same cached value. Any other
 * earlier read is ignored: it may have been that of another request.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Id, Row } from '../../api/api.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import { idInKey } from '../../api/operations/row-keys.ts'
import type { Statements } from '../../api/operations/transaction-statements.ts'
import { bytesToUtf8 } from '../../base/bytes.ts'
import type { Transport } from '../transport.ts'
import type { CheckedRead, Checks, OutsideReads, TableRead } from './outside-reads.ts'
import { type ReadPreviews, rowsOfRead } from './preview-reads.ts'
import { rowName, type Touched } from './touched-rows.ts'

export type AttemptReads = {
  readonly reads: OutsideReads
  /** The reads of the transaction's earlier attempts. */
  readonly earlier: readonly OutsideReads[]
  readonly touched: Touched
}

/** Returns the checks that keep those rows and keys unchanged until the commit, or throws if one has changed. */
export async function checksOfCachedReads(
  attempt: AttemptReads,
  caller: Pick<Transport, 'call'>,
  previews: ReadPreviews,
  statements: Statements,
): Promise<Checks> {
  const { reads, earlier, touched } = attempt
  const latest = new Map(earlier.flatMap(({ keyChecks }) => keyChecks))
  for (const [key] of reads.keyChecks) latest.delete(key)
  const keys = [...latest].filter(
    ([key]) => touched.written.has(`key ${key}`) && !touched.read.has(`key ${key}`),
  )
  for (const [key, revision] of keys)
    if ((await caller.call('revision', key, true)) !== revision)
      throw cachedValueError(`the key '${bytesToUtf8(key)}'`)
  return { keys, reads: await checksOfRows(attempt, previews, statements) }
}

async function checksOfRows(
  { reads, earlier, touched }: AttemptReads,
  previews: ReadPreviews,
  statements: Statements,
): Promise<CheckedRead[]> {
  const latest = new Map(earlier.flatMap(({ tableReads }) => tableReads.map((read) => [read.text, read])))
  for (const { text } of reads.tableReads) latest.delete(text)
  const written = new Set(statements.flatMap(([[method, table]]) => (method === 'Query' ? [] : table)))
  const checks: Promise<CheckedRead[]>[] = []
  for (const [table, ofTable] of Map.groupBy(latest.values(), (read) => read.table)) {
    const readIds = written.has(table) ? idsReadIn(table, reads, statements) : null
    if (readIds === null) continue
    const check = async (read: TableRead): Promise<CheckedRead[]> => {
      const now = await previews.preview(read)
      if (now === null) return []
      const [before, after] = [rowsById(rowsOfRead(read)), rowsById(now.rows)]
      const overwritten = [...before.keys(), ...after.keys()].filter(
        (id) => !readIds.has(id) && touched.written.has(rowName(now.collection, id, now.tenant ?? undefined)),
      )
      const changed = overwritten.find((id) => !isDeepStrictEqual(before.get(id), after.get(id)))
      if (changed !== undefined) throw cachedValueError(`the row ${changed} of '${table}'`)
      return overwritten.length > 0 ? [now] : []
    }
    checks.push(...ofTable.map(check))
  }
  return (await Promise.all(checks)).flat()
}

/** The rows of a table that the attempt has read. Null if it may have read any, because `tx` does not keep the rows of a query. */
function idsReadIn(table: string, reads: OutsideReads, statements: Statements): Set<string> | null {
  const ids = new Set(
    rowsById(reads.tableReads.filter((read) => read.table === table).flatMap(rowsOfRead)).keys(),
  )
  for (const [statement] of [...statements, ...reads.nestedReads.map(({ checked }) => checked)]) {
    if (statement[0] !== 'Query' || statement[1] !== table) continue
    const [, , operation, [keys]] = statement
    if (operation !== 'get') return null
    for (const key of keys as unknown[]) ids.add(String(idInKey(key) as Id))
  }
  return ids
}

function rowsById(rows: readonly Row[]): Map<string, Row> {
  return new Map(rows.map((row) => [String(row['id'] as Id), row]))
}

function cachedValueError(what: string): HoldfastError {
  return new HoldfastError({
    code: 'transactionConflict',
    message: `the transaction overwrites ${what}, which has changed since an earlier attempt read it outside tx; the last attempt did not read it again, so it may have used a cached value; nothing was written`,
    hint: 'Read it through tx. If the write does not depend on that read, wrap the read in db.outside().',
  })
}
