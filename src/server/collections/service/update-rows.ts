/**
 * The library's `update()`: sets some fields of the rows that match a filter. Unlike a partial upsert, it never inserts.
 *
 * Failure model: a shard applies the write only if the rows have not changed since the filter matched them, and otherwise
 * they are read again. So a filter on a version field makes an update a compare-and-set.
 */

import { type Collection, DEFAULT_PARTITION } from '../../../collections/catalog/collections.ts'
import type { Column, Rows } from '../../../collections/column.ts'
import { consecutiveRows, gatherRows } from '../../../collections/gather-rows.ts'
import { timeZoneOf } from '../../../collections/request/property-values.ts'
import type { Filter } from '../../../collections/request/read-plans.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { rowsBytes } from '../../../collections/rows-codec.ts'
import type { Field } from '../../../collections/schema.ts'
import { isKeyField } from '../../../collections/sharding.ts'
import { DECODED_BYTES_MAX } from '../../../collections/values/assemble-rows.ts'
import type { ShardChange } from '../collection-writer.ts'
import { PARTITION_FIELD } from '../view-messages.ts'
import { partitionOf } from './call.ts'
import { mergeObjects, storedFields, storedPartitions } from './complete-rows.ts'
import { selectRows } from './delete-rows.ts'
import { type Amount, type FieldIncrement, incremented, resolveIncrement } from './increments.ts'
import type { Mutation, Planner } from './mutation.ts'
import { choiceOf, requireLoaded } from './read-rows.ts'
import type { ShardDraft } from './shard-draft.ts'
import { type Key, keyColumnOf, scalarsOf, withFields } from './staged-rows.ts'
import type { RowSource } from './write-rows.ts'

export type UpdateOptions = {
  readonly increments?: readonly (readonly [name: string, by: Amount])[]
  /** Changes only this many of the matching rows, those with the lowest keys. */
  readonly limit?: number | undefined
  /** The fields to return, including the primary key. */
  readonly returned?: readonly Field[] | undefined
}

/** `source` yields one row with the new values, without a primary key. */
export function updateRows(
  given: Filter,
  source: RowSource,
  { increments: amounts = [], returned, limit }: UpdateOptions = {},
): Planner {
  return (_call, collection) => {
    const { schema, properties } = collection
    const changes = source(
      { ...schema, fields: schema.fields.filter((field) => !isKeyField(field)) },
      { autoId: 'refused', isPartial: true, timeZone: timeZoneOf(properties) },
    )
    const increments = amounts.map(([name, by]) => resolveIncrement(schema, name, by))
    const assigned = [...changes.columns.keys(), ...increments.map(({ field }) => field.id)]
    const { filter, named, common } = selectRows('an update', collection, given, limit)
    const key = named?.count === 1 ? keyColumnOf(schema, named) : null
    const plan: Mutation['plan'] = async (draft) => {
      const stored = await readKept(draft, filter, key, changes, limit)
      const [storedBytes, changedBytes] = [rowsBytes(stored), rowsBytes(changes)]
      checkSize(stored.count, storedBytes + changedBytes * stored.count)
      // The rows share the headers of the columns.
      const headerBytes = stored.count > 1 ? rowsBytes(gatherRows(changes, new Uint32Array())) : 0
      await draft.admit(storedBytes + (changedBytes - headerBytes) * stored.count)
      const change = changeRows(draft.collection, stored, changes, increments)
      return {
        change,
        assigned,
        effect: {
          result: stored.count,
          ...(returned !== undefined && { rows: withFields(change.rows, returned) }),
        },
      }
    }
    const parameters = [
      'UpdateRows',
      filter.expression,
      [...filter.values],
      ...amounts,
      ...(limit === undefined ? [] : [limit]),
    ]
    return {
      content: { parameters, rows: changes },
      plan,
      preventsPhantoms: true,
      updatesOneRow: key !== null,
      keyRead: () =>
        key && {
          keys: scalarsOf(key) as Key[],
          fields: storedFields(collection, changes).map(({ id }) => id),
        },
      ...common,
    }
  }
}

/** Reads the fields that `changes` does not replace, by the schema of this attempt. `key` is set if the filter names one row. */
async function readKept(
  draft: ShardDraft,
  filter: Filter,
  key: Column | null,
  changes: Rows,
  limit = Number.MAX_SAFE_INTEGER,
): Promise<Rows> {
  const { call, collection } = draft
  requireLoaded(collection)
  const fields = storedFields(collection, changes).map(({ id }) => id)
  const matching = {
    kind: 'query',
    choice: choiceOf(call, collection, filter, []),
    limit,
  } as const
  // Only a read by key returns the partition of each row, and only a query omits released partitions.
  const needsPartitions = !collection.hasPartitionKey && collection.partitions.length > 1
  if (needsPartitions) fields.push(PARTITION_FIELD)
  if (key !== null && matching.choice.partitions === null)
    return draft.read({ kind: 'keys', keys: key, fields })
  if (!needsPartitions) return draft.read({ fields, ...matching })
  const keys = keyColumnOf(collection.schema, await draft.read({ fields: [], ...matching }))
  return draft.read({ kind: 'keys', keys, fields })
}

/** `changes` has one row for all of `stored`, or one for each. */
export function changeRows(
  collection: Collection,
  stored: Rows,
  changes: Rows,
  increments: readonly FieldIncrement[],
): ShardChange {
  const { count } = stored
  const positions = consecutiveRows(0, count)
  const columns = new Map(
    (count === changes.count ? changes : gatherRows(changes, new Uint32Array(count))).columns,
  )
  for (const field of storedFields(collection, changes)) {
    const [before, given] = [stored.columns.get(field.id) as Column, columns.get(field.id)]
    columns.set(field.id, given === undefined ? before : mergeObjects(field, before, given, positions))
  }
  for (const one of increments)
    columns.set(one.field.id, incremented(columns.get(one.field.id) as Column, one))
  const fallback = collection.hasPartitionKey ? 0 : partitionOf(collection, DEFAULT_PARTITION).id
  const partition = storedPartitions(collection, stored, positions, fallback)
  return { kind: 'upsert', rows: { count, columns }, partition }
}

function checkSize(count: number, bytes: number): void {
  if (bytes <= DECODED_BYTES_MAX) return
  const most = Math.floor((count * DECODED_BYTES_MAX) / bytes)
  throw new RequestError(
    'parameterTooLarge',
    `the update would rewrite ${count} rows of a shard (${bytes} bytes) and changed nothing; update up to ${most} at a time`,
  )
}
