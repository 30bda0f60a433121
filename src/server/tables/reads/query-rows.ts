/** Runs a query or a count on the shards of a table. */

import { hasReason } from '../../../base/errors/reasons.ts'
import type { Random } from '../../../env/random.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import type { Rows } from '../../../state/tables/columns/column.ts'
import { sliceRows } from '../../../state/tables/columns/gather-rows.ts'
import { textOf } from '../../../state/tables/filter/expression.ts'
import { SEED_TEMPLATE } from '../../../state/tables/filter/syntax/parse-syntax.ts'
import type { Filter, QueryRequest } from '../../../state/tables/request/read-plans.ts'
import type { Call } from '../call/call.ts'
import { askForRows, choiceOf, isStrongRead, refuseOwnPartitions, requireLoaded } from './read-rows.ts'
import { countRows } from './row-counts.ts'

/** Without `output`, the result has the number of matching rows and no columns. */
export async function queryRows(
  call: Call,
  table: Table,
  { partitions, filter, output, orderBy, after, limit, offset, consistency }: QueryRequest,
): Promise<Rows> {
  refuseOwnPartitions(table, partitions, 'parameterInvalid')
  requireLoaded(table)
  const choice = choiceOf(table, withSeed(call.random, filter), partitions)
  const isStrong = isStrongRead(table, consistency)
  if (output === null) return { count: await countRows(call, table, choice, isStrong), columns: new Map() }
  const fields = output.fields.map(({ id }) => id)
  for (const { field } of orderBy) fields.push(field)
  const request = {
    kind: 'query',
    choice,
    fields,
    limit: limit === null ? Number.MAX_SAFE_INTEGER : offset + limit,
    ...(orderBy.length > 0 && { orderBy }),
    ...(after !== undefined && { after }),
  } as const
  const { scanAfter } = call
  const rows = await askForRows(call, table, request, isStrong).catch((error: unknown) => {
    // A scan also reads a table that does not fit into memory, so that its user can find the rows to delete.
    if (scanAfter === undefined || !hasReason(error, 'loadShortage')) throw error
    return askForRows(call, table, { ...request, isStored: true, scanAfter }, isStrong)
  })
  return offset === 0 ? rows : sliceRows(rows, Math.min(offset, rows.count), Math.max(0, rows.count - offset))
}

export function withSeed(random: Pick<Random, 'u32'>, filter: Filter): Filter {
  if (!takesSample(textOf(filter.expression))) return filter
  return { ...filter, values: new Map([...filter.values, [SEED_TEMPLATE, random.u32()]]) }
}

export function takesSample(expression: string): boolean {
  return /random_sample/i.test(expression)
}
