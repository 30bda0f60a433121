/**
 * A statement selects its rows with a filter, but most filters only list primary keys. Looking those up is cheaper than
 * evaluating a filter, and involves only the shards that own them. This module recognises such lists, and routes both kinds
 * of selection.
 */

import type { Table } from '../../../state/tables/catalog/tables.ts'
import { primaryKeyOf, type ScalarValue } from '../../../state/tables/columns/schema.ts'
import { shardKeyOf } from '../../../state/tables/columns/sharding.ts'
import type { RowSelection } from '../../../state/tables/executor/program.ts'
import type { RowFilter } from '../../../state/tables/executor/row-selection.ts'
import { keysNamedBy } from '../../../state/tables/filter/named-keys.ts'
import type { FilterTemplates } from '../../../state/tables/filter/parse-filter.ts'
import { TABLE, worded } from '../../../state/tables/refusals/explain.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { timeZoneOf } from '../../../state/tables/request/property-values.ts'
import { type Filter, withTimeZone } from '../../../state/tables/request/read-plans.ts'
import { ascendingKeys, type Key } from '../../../state/tables/values/cells.ts'
import { narrow } from '../../../state/tables/values/exact-json.ts'
import { choiceOf, partitionIdsOf, requireLoaded } from '../reads/read-rows.ts'
import {
  keysInShard,
  parsed,
  type RowRoute,
  routeKeys,
  routeValues,
  valuesOfFilter,
} from '../shards/shard-routing.ts'
import type { PlannedShard } from '../store/shard-attempt.ts'

/** A filter, or the primary keys themselves, which saves building and parsing a filter that lists them. */
export type RowsNamed = Filter | readonly Key[]

export type Selected = {
  readonly given: RowsNamed
  /** The primary keys that `given` lists, or null if it is no such list. `keys` has them sorted and without duplicates. */
  readonly named: readonly Key[] | null
  readonly keys: readonly Key[]
  readonly route: RowRoute
}

export function resolveSelection(table: Table, given: RowsNamed): Selected {
  if (!('expression' in given)) return selectKeys(table, given, given)
  const { schema, properties } = table
  const filter = withTimeZone(given, timeZoneOf(properties))
  const named = parsed(() => keysNamedBy(filter.expression, schema, filter.values as FilterTemplates))
  if (named !== null) return selectKeys(table, filter, named.map(toKey))
  const { shards, shardValues } = routeValues(table, valuesOfFilter(schema, filter))
  return { given: filter, named, keys: [], route: { shards, shardValues, byShard: [] } }
}

function selectKeys(table: Table, given: RowsNamed, named: readonly Key[]): Selected {
  const keys = ascendingKeys(named)
  return { given, named, keys, route: routeKeys(table, keys) }
}

export function filterOfSelected({ schema }: Table, { given }: Selected): Filter {
  if ('expression' in given) return given
  return { expression: `${primaryKeyOf(schema).name} in {ids}`, values: new Map().set('ids', given) }
}

function toKey(value: ScalarValue): Key {
  return typeof value === 'string' ? value : narrow(BigInt(value))
}

/** As `resolveSelection`, for an update or delete. Rejects an empty filter, which would match every row. */
export function selectRows(
  write: string,
  table: Table,
  given: RowsNamed,
  limit: number | undefined,
): Selected {
  if ('expression' in given && given.expression === '')
    throw new RequestError('parameterMissing', `${write} requires a filter expression`)
  const selected = resolveSelection(table, given)
  if (limit !== undefined && (selected.route.shardValues?.length ?? table.shardCount) > 1)
    refuseLimit(write, table)
  return selected
}

/**
 * Returns the selected keys of one shard, or else the filter. A table with released or dropped partitions always gets the
 * filter, because a lookup by key would find their rows too.
 */
export function selectionIn({ table, number }: PlannedShard, selected: Selected): RowSelection {
  requireLoaded(table)
  return selected.named !== null && partitionIdsOf(table, []) === null
    ? keysInShard(selected.route, selected.keys, number)
    : rowFilterOf(table, filterOfSelected(table, selected))
}

export function rowFilterOf(table: Table, filter: Filter, partitionNames: readonly string[] = []): RowFilter {
  const { expression, values, partitions } = choiceOf(table, filter, partitionNames)
  return { expression, values: filter.values.size === 0 ? [] : [...values], partitions }
}

function refuseLimit(write: string, { name, schema, shardCount }: Table): never {
  const shardKey = shardKeyOf(schema)
  const requirement =
    shardKey === null
      ? worded`one shard, but ${TABLE} '${name}' has ${shardCount}`
      : `one value of '${shardKey.name}', by which '${name}' is sharded`
  throw new RequestError('parameterInvalid', worded`${write} with a limit requires ${requirement}`)
}
