/** `countBy()`: merges and orders the grouped counts of a collection's shards. */

import assert from 'node:assert/strict'
import { type Call } from '../../../server/tables/service/call.ts'
import { askAll, choiceOf, requireLoaded } from '../../../server/tables/service/read-rows.ts'
import type { Collection } from '../../../state/tables/catalog/collections.ts'
import { timeZoneOf } from '../../../state/tables/request/property-values.ts'
import { withTimeZone } from '../../../state/tables/request/read-plans.ts'
import { DataType, isComparable, type ScalarValue } from '../../../state/tables/schema.ts'
import { formatTimestamp } from '../../../state/tables/values/timestamps.ts'
import { compareValues } from '../../../state/tables/view/group-table.ts'
import { invalidArgument } from '../../arguments.ts'
import type { GroupCount, Matching } from '../../where-types.ts'
import { resolveName } from '../lower-where.ts'
import { countOption, filterOf } from './read-options.ts'

export type GroupOptions = Matching & { readonly limit?: number }

export async function countBy(
  call: Call,
  collection: Collection,
  name: string,
  options: GroupOptions,
): Promise<GroupCount[]> {
  const { schema, properties } = collection
  if (typeof name !== 'string') throw invalidArgument('countBy() takes the name of a field')
  const { field, path } = resolveName(schema, name, 'countBy()')
  if (!isComparable(field.type) || (path.length > 0 && field.type !== DataType.json))
    throw invalidArgument(`countBy() cannot group by '${name}'; name a scalar field, an array or a JSON path`)
  const limit = countOption('limit', options.limit, 1) ?? undefined
  requireLoaded(collection)
  const zone = timeZoneOf(properties)
  const choice = choiceOf(collection, withTimeZone(filterOf(schema, options), zone), [])
  const counts = new Map<ScalarValue | null, number>()
  for (const reply of await askAll(
    call,
    collection,
    { kind: 'groups', choice, field: field.id, path },
    true,
  )) {
    assert(reply.kind === 'groups')
    for (const [value, count] of reply.groups) counts.set(value, (counts.get(value) ?? 0) + count)
  }
  const groups = [...counts].sort((left, right) => right[1] - left[1] || compareValues(left[0], right[0]))
  return groups.slice(0, limit).map(([value, count]) => ({
    value:
      field.type === DataType.timestamptz && value !== null ? formatTimestamp(BigInt(value), zone) : value,
    count,
  }))
}
