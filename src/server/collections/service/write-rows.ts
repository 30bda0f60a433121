/** Plans inserts and upserts. They read rows only for a partial upsert, a conflict check or a generated key that may be in use. */

import { type Collection, DEFAULT_PARTITION } from '../../../collections/catalog/collections.ts'
import { constraintsOf } from '../../../collections/catalog/constraints.ts'
import type { Rows } from '../../../collections/column.ts'
import { consecutiveRows, gatherRows } from '../../../collections/gather-rows.ts'
import { isEnabled, timeZoneOf } from '../../../collections/request/property-values.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { rowsBytes } from '../../../collections/rows-codec.ts'
import { primaryKeyOf, type Schema } from '../../../collections/schema.ts'
import { declaredSchema, hasCompositeKey, shardKeyOf } from '../../../collections/sharding.ts'
import type { WriteRules } from '../../../collections/values/assemble-rows.ts'
import type { Footprint } from '../conflict-loop.ts'
import type { ArrayOperations } from './array-operations.ts'
import {
  allocateRowIds,
  generableKeys,
  generatedKeys,
  guardGiven,
  overtakenRows,
  RESERVED_KEYS_HEADER,
  reserveIds,
} from './auto-ids.ts'
import { type Call, partitionOf, requireVersion3 } from './call.ts'
import { completeRows, storedFields } from './complete-rows.ts'
import {
  type Changed,
  type Effect,
  type Mutation,
  type Planner,
  type ShardPlan,
  shardNumbers,
} from './mutation.ts'
import { requireLoaded } from './read-rows.ts'
import type { ShardDraft } from './shard-draft.ts'
import { routeRows, withCompositeKeys } from './shard-routing.ts'
import { keysOf, rowsOfKeys } from './staged-rows.ts'
import { conflictingRows } from './unique-rows.ts'

/** Converts the caller's rows to columns, and validates them against the schema and the rules. */
export type RowSource = (schema: Schema, rules: WriteRules) => Rows

export type InsertOptions = {
  readonly partitionName?: string
  readonly onConflict?: 'error' | 'ignore' | 'replace' | undefined
  /** The first generated key, if a transaction has already reported it. Another is chosen if it is in use. */
  readonly firstKey?: number | undefined
}

export type UpsertOptions = {
  readonly partitionName?: string
  /** Omitted fields keep their stored values. */
  readonly isPartial?: boolean
  readonly operationsOn?: (schema: Schema, rows: Rows) => ArrayOperations
}

/** `isReserved`: the keys come from `reserveIds`. */
type Insertion = InsertOptions & {
  readonly rows: Rows
  readonly partition: number
  readonly isReserved?: boolean
}

const NO_OPERATIONS: ArrayOperations = new Map()
/** A write of more rows does not queue behind other writes of the same rows. */
const FOOTPRINT_KEYS_MAX = 64

export function insertRows(source: RowSource, options: InsertOptions = {}): Planner {
  return (call, collection) => {
    const { schema, properties } = collection
    const { partitionName = '', onConflict = 'replace' } = options
    const autoId = isEnabled(properties, 'allow_insert_auto_id') ? 'allowed' : 'refused'
    const rows = encode(source, schema, { autoId, isPartial: false, timeZone: timeZoneOf(properties) })
    const partition = writtenPartition(collection, partitionName)
    const content = {
      parameters: ['Insert', partition, ...(onConflict === 'replace' ? [] : [onConflict])],
      rows,
    }
    const insertion = { rows, partition, ...options }
    const hasKeys = rows.columns.has(primaryKeyOf(schema).id)
    return {
      content,
      ...(hasKeys ? withGivenKeys(collection, insertion) : withGeneratedKeys(call, collection, insertion)),
    }
  }
}

export function upsertRows(
  source: RowSource,
  { partitionName = '', isPartial = false, operationsOn }: UpsertOptions = {},
): Planner {
  return (call, collection) => {
    const { schema, properties, partitions, hasPartitionKey, shardCount } = collection
    const rows = encode(source, schema, { autoId: 'required', isPartial, timeZone: timeZoneOf(properties) })
    const operations = operationsOn?.(schema, rows) ?? NO_OPERATIONS
    if (operations.size > 0) requireVersion3(call, 'an upsert with field_ops')
    const partition = writtenPartition(collection, partitionName)
    const content = { parameters: ['Upsert', partition, isPartial, ...operations], rows }
    const isReserved = call.metadata(RESERVED_KEYS_HEADER) !== undefined && !hasCompositeKey(schema)
    const whole = { content, ...withGivenKeys(collection, { rows, partition, isReserved }) }
    const keepsPartitions = partitionName === '' && !hasPartitionKey && partitions.length > 1
    if (!isPartial) return whole
    // Even an upsert of all known fields reads if it can, so that it keeps a field that is added meanwhile.
    const isComplete =
      !keepsPartitions && operations.size === 0 && storedFields(collection, rows).length === 0
    if (isComplete && (collection.loaded === null || (shardCount > 1 && shardKeyOf(schema) === null)))
      return whole
    const { byShard } = routeRows(collection, rows)
    const plan: Mutation['plan'] = async (draft) => {
      requireLoaded(draft.collection)
      guardGiven(draft, whole.givenKeys ?? [])
      const positions = byShard[draft.number] as Uint32Array
      const completed = await completeRows(draft, { rows, operations, partition, keepsPartitions }, positions)
      return { change: { kind: 'upsert', ...completed }, effect: { result: positions.length } }
    }
    return { ...whole, plan, infersTag: operations.size > 0, footprint: footprintOf(collection, rows) }
  }
}

function encode(source: RowSource, schema: Schema, rules: WriteRules): Rows {
  return withCompositeKeys(schema, source(declaredSchema(schema), rules))
}

function withGivenKeys(collection: Collection, insertion: Insertion): Omit<Mutation, 'content'> {
  const { rows, isReserved } = insertion
  const givenKeys = isReserved ? [] : generableKeys(collection.schema, rows)
  const { byShard, shards, shardValues } = routeRows(collection, rows)
  return {
    givenKeys,
    shards,
    shardValues,
    footprint: checksRows(collection, insertion) ? footprintOf(collection, rows) : null,
    plan(draft) {
      guardGiven(draft, givenKeys)
      return planInsertion(draft, insertion, byShard[draft.number] as Uint32Array)
    },
    summarize: (effects) => inserted(rows, effects),
  }
}

function withGeneratedKeys(
  call: Call,
  collection: Collection,
  insertion: Insertion,
): Omit<Mutation, 'content'> {
  const { schema, shardCount } = collection
  if (hasCompositeKey(schema)) return withIdsByShard(collection, insertion)
  const { rows } = insertion
  const { count } = rows
  const shards = shardNumbers(collection)
  const withKeys = (first: number): Rows => ({
    count,
    columns: new Map([...rows.columns, ...generatedKeys(schema, first, count).columns]),
  })
  let shared: Promise<number> | undefined
  // All shards must use the same keys, so none of them can choose again after a conflict.
  const firstKey = (): Promise<number> => (shared ??= reserveIds(call, collection, count, insertion.firstKey))
  const planFrom = (first: number): Mutation['plan'] => {
    const keyed = { isReserved: shardCount > 1, ...insertion, rows: withKeys(first) }
    const { byShard } = routeRows(collection, keyed.rows)
    return async (draft) => {
      const { change, effect } = await planInsertion(draft, keyed, byShard[draft.number] as Uint32Array)
      return { change, effect: { ...effect, result: first } }
    }
  }
  return {
    shards,
    shardValues: null,
    infersTag: true,
    footprint: keylessFootprint(collection, insertion),
    ...(shardCount > 1 && { generated: { firstKey, planFrom } }),
    async plan(draft) {
      const first = await (shardCount > 1 ? firstKey() : allocateRowIds([draft], count, insertion.firstKey))
      return planFrom(first)(draft)
    },
    summarize: (effects) => inserted(withKeys((effects[0] as Effect).result), effects),
  }
}

/** The shard of a row does not depend on its ID, so each shard generates its own IDs and records them in its receipt. */
function withIdsByShard(collection: Collection, insertion: Insertion): Omit<Mutation, 'content'> {
  const { schema } = collection
  const { rows } = insertion
  const { byShard, shards, shardValues } = routeRows(collection, rows)
  const withIds = ({ count, columns }: Rows, ids: Rows): Rows => ({
    count,
    columns: new Map([...columns, ...ids.columns]),
  })
  return {
    shards,
    shardValues,
    infersTag: true,
    footprint: keylessFootprint(collection, insertion),
    async plan(draft) {
      const positions = byShard[draft.number] as Uint32Array
      const first = await allocateRowIds([draft], positions.length, insertion.firstKey)
      const own = withIds(
        shards.length === 1 ? rows : gatherRows(rows, positions),
        generatedKeys(schema, first, positions.length),
      )
      const { change, effect } = await planInsertion(
        draft,
        { ...insertion, rows: withCompositeKeys(schema, own) },
        positions,
      )
      return { change, effect: { ...effect, result: first } }
    },
    summarize(effects) {
      const ids = new Array<number>(rows.count)
      for (const [at, { result }] of effects.entries())
        for (const [offset, row] of (byShard[shards[at] as number] as Uint32Array).entries())
          ids[row] = result + offset
      return inserted(
        withCompositeKeys(schema, withIds(rows, rowsOfKeys(declaredSchema(schema), ids))),
        effects,
      )
    },
  }
}

function keylessFootprint(collection: Collection, insertion: Insertion): Footprint | null {
  return checksRows(collection, insertion)
    ? { collection: collection.id, rows: [], bytes: rowsBytes(insertion.rows) }
    : null
}

function checksRows(collection: Collection, { onConflict = 'replace' }: Insertion): boolean {
  return onConflict !== 'replace' || constraintsOf(collection).unique.length > 0
}

/** `positions` are those of the draft's rows in the request. `rows` has either all rows of the request, or only these. */
async function planInsertion(
  draft: ShardDraft,
  { rows: all, partition, onConflict = 'replace', isReserved }: Insertion,
  positions: Uint32Array,
): Promise<ShardPlan> {
  const own = positions.length === all.count ? all : gatherRows(all, positions)
  if (isReserved) {
    const rows = withoutRows(own, await overtakenRows(draft, own))
    return { change: { kind: 'upsert', rows, partition }, effect: { result: own.count } }
  }
  const conflicting = onConflict === 'replace' ? [] : [...(await conflictingRows(draft, own, onConflict))]
  const rows = withoutRows(own, conflicting)
  const skipped = conflicting.map((row) => positions[row] as number)
  return {
    change: { kind: 'upsert', rows, partition },
    effect: { result: rows.count, ...(skipped.length > 0 && { skipped }) },
  }
}

function inserted(all: Rows, effects: readonly Effect[]): Changed {
  const skipped = effects.flatMap((effect) => effect.skipped ?? [])
  const rows = withoutRows(all, skipped)
  return { count: rows.count, rows, skipped }
}

function withoutRows(rows: Rows, positions: readonly number[]): Rows {
  if (positions.length === 0) return rows
  const omitted = new Set(positions)
  return gatherRows(
    rows,
    consecutiveRows(0, rows.count).filter((row) => !omitted.has(row)),
  )
}

export function footprintOf({ id, schema }: Collection, rows: Rows): Footprint {
  const keys = rows.count > FOOTPRINT_KEYS_MAX ? [] : keysOf(schema, rows)
  return { collection: id, rows: keys.map(String), bytes: rowsBytes(rows) }
}

function writtenPartition(collection: Collection, partitionName: string): number {
  if (collection.hasPartitionKey && partitionName !== '')
    throw new RequestError(
      'parameterInvalid',
      'the collection has a partition key, so a partition name is not allowed',
    )
  return collection.hasPartitionKey
    ? 0
    : partitionOf(collection, partitionName === '' ? DEFAULT_PARTITION : partitionName).id
}
