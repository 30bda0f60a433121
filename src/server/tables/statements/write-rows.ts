/** Plans inserts and upserts. They read rows only for a partial upsert, a conflict check or a generated key that may be in use. */

import assert from 'node:assert/strict'
import { constraintsOf } from '../../../state/tables/catalog/constraints.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import type { Rows } from '../../../state/tables/columns/column.ts'
import { consecutiveRows } from '../../../state/tables/columns/gather-rows.ts'
import { primaryKeyOf, type Schema } from '../../../state/tables/columns/schema.ts'
import {
  declaredSchema,
  hasCompositeKey,
  idFieldOf,
  shardKeyOf,
} from '../../../state/tables/columns/sharding.ts'
import { keptFields } from '../../../state/tables/executor/kept-values.ts'
import type { ArrayOperation, Effect, OperationOf } from '../../../state/tables/executor/program.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { TABLE, worded } from '../../../state/tables/refusals/explain.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { isEnabled, timeZoneOf } from '../../../state/tables/request/property-values.ts'
import type { WriteRules } from '../../../state/tables/values/assemble-rows.ts'
import {
  EMPTY_BLOCK,
  gatherBlock,
  hasField,
  type RowBlock,
  toBlock,
  toRows,
  withValues,
} from '../../../state/tables/values/row-block.ts'
import { partitionOf } from '../call/call.ts'
import type { RequestContent } from '../call/request-tags.ts'
import { requireLoaded } from '../reads/read-rows.ts'
import {
  type RowRoute,
  routeKeys,
  routeRows,
  rowsInShard,
  shardNumbers,
  withCompositeKeys,
} from '../shards/shard-routing.ts'
import type { PlannedShard } from '../store/shard-attempt.ts'
import { consecutiveIds, generableKeys, idsAsKeys } from './auto-ids.ts'
import type { GeneratedKeys, RowPlan, StatementResult } from './row-plan.ts'

/** Converts the caller's rows, and validates them against the schema and the rules. */
export type RowSource = (schema: Schema, rules: WriteRules) => Rows | RowBlock
/** The array operation of a partial upsert for each field ID. */
export type ArrayOperations = ReadonlyMap<number, ArrayOperation>

type PutOptions = {
  readonly partitionName?: string
  /** The fields to return for each written row. */
  readonly returned?: readonly number[] | undefined
}

export type InsertOptions = PutOptions & {
  readonly onConflict?: 'error' | 'ignore' | 'replace' | undefined
  /** The first generated key, if a transaction has already reported it. The transaction is stale if it is in use. */
  readonly firstKey?: number | undefined
}

export type UpsertOptions = PutOptions & {
  /** Refuses a taken key in a write of whole rows. Unlike an insert, it accepts the keys of a table that generates them. */
  readonly onConflict?: 'error' | undefined
  /** The keys come from `reserveIds`, and so cannot be generated again. */
  readonly hasReservedKeys?: boolean
  /** Omitted fields keep their stored values. */
  readonly isPartial?: boolean
  readonly operationsOn?: (schema: Schema, rows: Rows) => ArrayOperations
}

type Insertion = {
  readonly table: Table
  readonly rows: RowBlock
  readonly partition: number
  readonly options: InsertOptions
  /** What the request tag covers besides the rows. */
  readonly parameters: readonly unknown[]
}
type Put = OperationOf<'put'>

const NO_OPERATIONS: ArrayOperations = new Map()

export function planInsert(table: Table, source: RowSource, options: InsertOptions = {}): RowPlan {
  const { schema, properties, shardCount } = table
  const { partitionName = '' } = options
  const autoId = isEnabled(properties, 'allow_insert_auto_id') ? 'allowed' : 'refused'
  const rows = encodeGivenRows(source, schema, {
    autoId,
    isPartial: false,
    timeZone: timeZoneOf(properties),
  })
  const partition = writtenPartition(table, partitionName)
  const insertion = { table, rows, partition, options, parameters: ['Insert', partition] }
  if (hasField(rows, tableLayoutOf(table).key)) return withGivenKeys(insertion, false)
  // A generated key is never taken, so only a unique constraint can conflict.
  const isFree = constraintsOf(table).unique.length === 0
  return shardCount === 1 || hasCompositeKey(schema)
    ? withIdsByShard(isFree ? { ...insertion, options: { ...options, onConflict: 'replace' } } : insertion)
    : withSharedKeys(insertion)
}

export function planUpsert(table: Table, source: RowSource, options: UpsertOptions = {}): RowPlan {
  const { partitionName = '', isPartial = false, operationsOn, returned } = options
  const { schema, properties, partitions, hasPartitionKey, shardCount } = table
  const rows = encodeGivenRows(source, schema, {
    autoId: 'required',
    isPartial,
    timeZone: timeZoneOf(properties),
  })
  const arrays = [...(operationsOn?.(schema, toRows(schema, rows)) ?? NO_OPERATIONS)]
  const partition = writtenPartition(table, partitionName)
  const parameters = ['Upsert', partition, isPartial, ...arrays]
  const isReserved = options.hasReservedKeys === true && !hasCompositeKey(schema)
  const whole = withGivenKeys({ table, rows, partition, options, parameters }, isReserved)
  if (!isPartial) return whole
  const keepsPartitions = partitionName === '' && !hasPartitionKey && partitions.length > 1
  // A partial upsert of all known fields could skip the read. It still reads if it can, so that it keeps a field that
  // is added meanwhile.
  const isComplete =
    !keepsPartitions && arrays.length === 0 && keptFields(tableLayoutOf(table), rows.values).length === 0
  if (isComplete && (table.loaded === null || (shardCount > 1 && shardKeyOf(schema) === null))) return whole
  const route = routeRows(table, rows)
  const operationIn: RowPlan['operationIn'] = ({ draft, number, table: current }) => {
    requireLoaded(current)
    const own = rowsInShard(route, rows, number)
    const positions = route.byShard[number]
    const merge = {
      kind: 'merge',
      draft,
      rows: own,
      positions,
      partition,
      keepsPartitions,
      arrays,
      returned,
    } as const
    return current.hasDroppedPartitions
      ? { ...merge, livePartitions: tableLayoutOf(current).partitions }
      : merge
  }
  return { ...whole, operationIn, infersTag: arrays.length > 0 }
}

/** Validates the caller's rows, and adds the composite keys of a sharded table. */
export function encodeGivenRows(source: RowSource, schema: Schema, rules: WriteRules): RowBlock {
  return withCompositeKeys(schema, toBlock(source(declaredSchema(schema), rules)))
}

/** The content that the request tag covers. A composite key is hashed after the other fields. */
function contentOf({ table: { schema }, rows, parameters }: Insertion): RequestContent {
  const fields = hasCompositeKey(schema)
    ? [...declaredSchema(schema).fields, primaryKeyOf(schema)]
    : schema.fields
  return { parameters, rows: toRows({ fields }, rows) }
}

/** Builds the `put` operation for one shard. `rows` are only the rows of that shard. */
function putOf(
  { draft, number }: PlannedShard,
  { partition, options }: Insertion,
  route: RowRoute,
  rows: RowBlock,
  keys?: GeneratedKeys,
): Put {
  const { onConflict = 'replace', returned } = options
  const positions = onConflict === 'ignore' ? route.byShard[number] : undefined
  return {
    kind: 'put',
    draft,
    rows,
    positions,
    partition,
    onConflict,
    returned,
    firstKey: keys?.firstKey,
    onTakenKey: keys?.onTakenKey,
  }
}

/** Plans a write of rows that already have their keys. `isReserved` means that the keys come from `reserveIds`. */
function withGivenKeys(insertion: Insertion, isReserved: boolean): RowPlan {
  const { table, rows } = insertion
  const givenKeys = isReserved ? [] : generableKeys(table.schema, rows)
  const route = routeRows(table, rows)
  return {
    shards: route.shards,
    shardValues: route.shardValues,
    content: () => contentOf(insertion),
    givenKeys,
    hasReservedKeys: isReserved,
    operationIn: (shard) => putOf(shard, insertion, route, rowsInShard(route, rows, shard.number)),
    summarize: (effects) => inserted(rows, effects),
  }
}

/**
 * Plans an insert whose generated keys decide the shard of each row. All shards must use the same range of keys, so
 * none of them can allocate another after a conflict.
 */
function withSharedKeys(insertion: Insertion): RowPlan {
  const { table, rows, options } = insertion
  const unchecked = { ...insertion, options: { returned: options.returned } }
  let latest: { readonly first: number; readonly keyed: RowBlock; readonly route: RowRoute } | undefined
  const from = (first: number): NonNullable<typeof latest> => {
    if (latest?.first === first) return latest
    const keyed = withIds(table, rows, consecutiveIds(first, rows.count))
    latest = { first, keyed, route: routeRows(table, keyed) }
    return latest
  }
  return {
    shards: shardNumbers(table),
    shardValues: null,
    content: () => contentOf(insertion),
    infersTag: true,
    hasReservedKeys: true,
    sharedKeys: {
      count: rows.count,
      preferred: options.firstKey,
      shardsFrom: (firstKey) => (rows.count === 0 ? [0] : from(firstKey).route.shards),
    },
    operationIn(shard, keys = assert.fail('the caller passes the shared keys')) {
      const { keyed, route } = from(keys.firstKey)
      const own = route.shards.includes(shard.number) ? rowsInShard(route, keyed, shard.number) : EMPTY_BLOCK
      return putOf(shard, unchecked, route, own, keys)
    },
    summarize: (effects) => inserted(from((effects[0] as Effect).result).keyed, effects),
  }
}

/**
 * Plans an insert in which the shard of a row does not depend on its generated ID. Each shard gets its own range of
 * IDs, and records it in its receipt.
 */
function withIdsByShard(insertion: Insertion): RowPlan {
  const { table, rows, options } = insertion
  const route = table.shardCount === 1 ? routeKeys(table, []) : routeRows(table, rows)
  const { shards, shardValues, byShard } = route
  const { firstKey } = options
  const reported = firstKey === undefined ? undefined : ({ firstKey, onTakenKey: 'replan' } as const)
  return {
    shards,
    shardValues,
    content: () => contentOf(insertion),
    infersTag: true,
    countNewKeys: reported === undefined ? (number) => byShard[number]?.length ?? rows.count : undefined,
    operationIn(shard, keys = reported ?? assert.fail('the caller generates the keys')) {
      const own = rowsInShard(route, rows, shard.number)
      return putOf(
        shard,
        insertion,
        route,
        withIds(table, own, consecutiveIds(keys.firstKey, own.count)),
        keys,
      )
    },
    summarize(effects) {
      const ids = consecutiveIds(effects[0]?.result ?? 0, rows.count)
      for (const [at, { result }] of effects.entries())
        for (const [offset, row] of byShard[shards[at] as number]?.entries() ?? []) ids[row] = result + offset
      return inserted(withIds(table, rows, ids), effects)
    },
  }
}

function withIds({ schema }: Table, rows: RowBlock, ids: readonly number[]): RowBlock {
  return withCompositeKeys(schema, withValues(rows, idFieldOf(schema), idsAsKeys(schema, ids)))
}

function inserted(all: RowBlock, effects: readonly Effect[]): StatementResult {
  if (effects.every(({ skipped }) => skipped === undefined || skipped.length === 0))
    return { count: all.count, rows: all, skipped: [] }
  const skipped = effects.flatMap((effect) => effect.skipped ?? [])
  const omitted = new Set(skipped)
  const rows = gatherBlock(
    all,
    consecutiveRows(0, all.count).filter((row) => !omitted.has(row)),
  )
  return { count: rows.count, rows, skipped }
}

export function writtenPartition(table: Table, partitionName: string): number {
  if (table.hasPartitionKey && partitionName !== '')
    throw new RequestError(
      'parameterInvalid',
      worded`the ${TABLE} has a partition key, so a partition name is not allowed`,
    )
  if (table.hasPartitionKey) return 0
  // The default partition comes first. Reading it from the layout avoids the partition objects, on which V8 deoptimizes in a loop.
  return partitionName === ''
    ? (tableLayoutOf(table).partitions[0] as number)
    : partitionOf(table, partitionName).id
}
