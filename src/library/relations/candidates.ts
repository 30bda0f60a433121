/** Reads the rows that the node finds for a condition, in order and in batches, so that the handle can test their relations. */

import type { Collection, Row } from '../../api/api.ts'
import type { OrderBy } from '../../api/schema-types.ts'
import type { Where } from '../../api/where-types.ts'
import { and, type Condition, LIMIT_MAX, matching } from './parse-options.ts'

export type Batch = { readonly rows: Row[]; readonly isLast: boolean }
/** `limit` is the size of a batch. */
type BatchOptions = { readonly orderBy?: OrderBy; readonly fields: readonly string[]; readonly limit: number }

const EVERY_ROW: Where = { id: { notIn: [] } }

export async function* readPages(
  table: Collection,
  condition: Condition,
  options: BatchOptions,
  start?: string | null,
): AsyncGenerator<Batch> {
  let after = start
  do {
    const { rows, next } = await table.page({ ...matching(condition), ...options, after })
    yield { rows, isLast: next === null }
    after = next
  } while (after !== null)
}

/**
 * A transaction that can write has no `page()`. In key order, it continues after the last ID. In any other order it uses
 * offsets. Each of those reads the earlier rows again, so beyond `LIMIT_MAX` rows it reads all candidates once.
 */
export async function* readInTransaction(
  table: Collection,
  condition: Condition,
  options: BatchOptions,
): AsyncGenerator<Batch> {
  const { orderBy = {}, limit } = options
  const isOrdered = Object.keys(orderBy).length > 0
  let all: Row[] | undefined
  let remaining = condition
  for (let offset = 0; ; offset += limit) {
    if (isOrdered && offset + limit > LIMIT_MAX)
      all ??= await table.query({ ...matching(and(condition, [EVERY_ROW])), ...options, limit: -1 })
    const rows =
      all?.slice(offset, offset + limit) ??
      (await table.query({ ...matching(remaining), ...options, offset: isOrdered ? offset : 0 }))
    yield { rows, isLast: rows.length < limit }
    if (rows.length < limit) return
    if (!isOrdered) remaining = and(condition, [{ id: { gt: rows.at(-1)?.['id'] } } as Where])
  }
}
