/** Plans deletes. One by filter reads its rows first; one by a plain list of keys needs no view. */
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import { toWideJson } from '../../../base/wide-json.ts'
import type { Collection } from '../../../collections/catalog/collections.ts'
import type { Rows } from '../../../collections/column.ts'
import { keysNamedBy } from '../../../collections/filter/named-keys.ts'
import type { FilterTemplates } from '../../../collections/filter/parse-filter.ts'
import { gatherRows } from '../../../collections/gather-rows.ts'
import { deletionsOf } from '../../../collections/record-batch.ts'
import { timeZoneOf } from '../../../collections/request/property-values.ts'
import { type Filter, withTimeZone } from '../../../collections/request/read-plans.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { type Field, primaryKeyOf } from '../../../collections/schema.ts'
import { SEQUENCE_RESULT_BASE } from '../../../collections/shard/guarded-write.ts'
import { shardId } from '../../../collections/shard/shard-records.ts'
import { shardKeyOf } from '../../../collections/sharding.ts'
import { mergeRows } from '../merge-replies.ts'
import { type Call, partitionOf } from './call.ts'
import { type Mutation, type Planner } from './mutation.ts'
import { choiceOf, requireLoaded } from './read-rows.ts'
import { parsed, routeRows, routeValues, valuesOfFilter } from './shard-routing.ts'
import { rowsOfKeys, withFields } from './staged-rows.ts'
import { footprintOf } from './write-rows.ts'

export type DeleteOptions = {
  readonly partitionName?: string
  /** The delete and its count are exact. By default, as in Milvus, listed keys count even without a row. */
  readonly countsRows?: boolean
  /** Changes only this many of the matching rows, those with the lowest keys. */
  readonly limit?: number | undefined
  /** The fields to return, including the primary key. */
  readonly returned?: readonly Field[] | undefined
}

export function deleteRows(
  given: Filter,
  { partitionName = '', countsRows = false, returned, limit }: DeleteOptions = {},
): Planner {
  return (call, collection) => {
    const { filter, named, common } = selectRows('a delete', collection, given, limit)
    const content = {
      parameters: [
        'Delete',
        partitionName,
        filter.expression,
        [...filter.values],
        ...(limit === undefined ? [] : [limit]),
      ],
      rows: null,
    }
    if (named !== null && partitionName === '' && returned === undefined && limit === undefined)
      return { content, ...deleteKeys(call, collection, named, countsRows) }
    // As in Milvus, keys can be deleted from a partition that is not loaded. A tombstone applies to the whole shard, so they are
    // looked up first: in the view, which holds every partition, or else in the shard's records.
    const isLookup = named !== null && partitionName !== ''
    const plan: Mutation['plan'] = async (draft) => {
      if (!isLookup || call.clusterVersion() < FEATURE_VERSIONS.storedLookup) requireLoaded(collection)
      const choice = isLookup
        ? {
            ...choiceOf(call, collection, filter, []),
            partitions: [partitionOf(collection, partitionName).id],
          }
        : choiceOf(call, collection, filter, partitionName === '' ? [] : [partitionName])
      const rows = await draft.read({
        kind: 'query',
        choice,
        fields: returned?.map(({ id }) => id) ?? [],
        limit: limit ?? Number.MAX_SAFE_INTEGER,
        ...(collection.loaded === null && { isStored: true }),
      })
      return {
        change: { kind: 'delete', rows: withFields(rows, [primaryKeyOf(collection.schema)]) },
        effect: { result: rows.count, ...(returned !== undefined && { rows }) },
      }
    }
    return { content, plan, preventsPhantoms: countsRows, ...common }
  }
}

function deleteKeys(
  call: Call,
  collection: Collection,
  keys: Rows,
  countsRows: boolean,
): Omit<Mutation, 'content'> {
  const { id, loaded } = collection
  const { byShard: positions, shards, shardValues } = routeRows(collection, keys)
  const byShard = positions.map((own) => (own.length === 0 ? null : gatherRows(keys, own)))
  const returnsSequence =
    countsRows && loaded !== null && call.clusterVersion() >= FEATURE_VERSIONS.sequenceResult
  const countIn = async (number: number, first: number): Promise<number | null> =>
    first < 0
      ? null
      : call.reader.countDeleted(
          shardId({ collection: id, number }),
          first,
          first + deletionsOf(byShard[number] as Rows).length,
        )
  return {
    shards,
    shardValues,
    returnsSequence,
    footprint: null,
    async plan({ number }) {
      const rows = byShard[number] as Rows
      return { change: { kind: 'delete', rows }, effect: { result: rows.count } }
    },
    async summarize(effects) {
      if (!returnsSequence) return { count: countsRows ? null : keys.count, rows: null }
      const counts = await Promise.all(
        effects.map(({ result }, at) => countIn(shards[at] as number, result - SEQUENCE_RESULT_BASE)),
      )
      return {
        count: counts.every((count) => count !== null) ? counts.reduce((sum, count) => sum + count, 0) : null,
        rows: null,
      }
    },
  }
}

/**
 * What updates and deletes by filter share. Rejects an empty filter, which would match every row. `named` is null unless the
 * filter is a plain list of keys.
 */
export function selectRows(
  write: string,
  collection: Collection,
  given: Filter,
  limit: number | undefined,
): {
  readonly filter: Filter
  readonly named: Rows | null
  readonly common: Pick<Mutation, 'shards' | 'shardValues' | 'footprint' | 'summarize'>
} {
  const { id, schema, properties } = collection
  if (given.expression === '')
    throw new RequestError('parameterMissing', `${write} requires a filter expression`)
  const filter = withTimeZone(given, timeZoneOf(properties))
  const keys = parsed(() => keysNamedBy(filter.expression, schema, filter.values as FilterTemplates))
  const named = keys && rowsOfKeys(schema, keys)
  const { shards, shardValues } =
    named !== null && collection.shardCount > 1
      ? routeRows(collection, named)
      : routeValues(collection, valuesOfFilter(schema, filter))
  if (limit !== undefined && (shardValues?.length ?? collection.shardCount) > 1)
    refuseLimit(write, collection)
  const footprint =
    named === null
      ? { collection: id, rows: [toWideJson([filter.expression, ...filter.values])], bytes: 0 }
      : footprintOf(collection, named)
  const summarize: Mutation['summarize'] = (effects) => {
    const parts = effects.flatMap(({ rows }) => rows ?? [])
    return {
      count: effects.reduce((sum, { result }) => sum + result, 0),
      rows:
        parts.length < Math.max(1, effects.length) ? null : mergeRows(schema, parts, Number.MAX_SAFE_INTEGER),
    }
  }
  return { filter, named, common: { shards, shardValues, footprint, summarize } }
}

function refuseLimit(write: string, { name, schema, shardCount }: Collection): never {
  const shardKey = shardKeyOf(schema)
  const requirement =
    shardKey === null
      ? `one shard, but collection '${name}' has ${shardCount}`
      : `one value of '${shardKey.name}', by which '${name}' is sharded`
  throw new RequestError('parameterInvalid', `${write} with a limit requires ${requirement}`)
}
