/**
 * The second pass of a grouped search over several shards. Each shard first returns its own nearest groups,
 * and may omit members of groups that win overall. Once the winning groups are known, all shards are searched
 * for just those.
 */

import { Buffer } from 'node:buffer'
import { type Column, hasValue, type Rows } from '../../../state/tables/columns/column.ts'
import type { Field, ScalarValue } from '../../../state/tables/columns/schema.ts'
import { withCondition } from '../../../state/tables/filter/expression.ts'
import { anyOf, isIn, isNull, nameOf } from '../../../state/tables/filter/syntax/build-syntax.ts'
import type { RowChoice, ViewRequest } from '../../views/view-messages.ts'

type SearchRequest = Extract<ViewRequest, { readonly kind: 'search' }>

/** `found` has hits from every winning group. */
export function withinGroups(request: SearchRequest, { id, name }: Field, found: Rows): SearchRequest {
  const column = found.columns.get(id) as Column
  const values = new Set<ScalarValue>()
  let hasNull = false
  for (let row = 0; row < found.count; row++)
    if (hasValue(column.validity, row)) values.add(valueAt(column, row))
    else hasNull = true
  const isListed = isIn(nameOf(name), [...values])
  const isOne = hasNull ? anyOf([isListed, isNull(nameOf(name))]) : isListed
  const choice: RowChoice = { ...request.choice, expression: withCondition(request.choice.expression, isOne) }
  return { ...request, choice, limit: values.size + Number(hasNull) }
}

function valueAt(column: Column, row: number): ScalarValue {
  if (column.kind === 'texts')
    return Buffer.from(column.values.subarray(column.offsets[row], column.offsets[row + 1])).toString()
  if (column.kind === 'booleans') return column.values[row] === 1
  return (column as Extract<Column, { readonly kind: 'numbers' | 'longs' }>).values[row] as number | bigint
}
