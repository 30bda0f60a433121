/** Plans the updates and deletes by key that a client has staged. They parse no filter, and read only prefetched rows. */
import type { Collection } from '../../../collections/catalog/collections.ts'
import type { Rows } from '../../../collections/column.ts'
import { gatherRows } from '../../../collections/gather-rows.ts'
import { timeZoneOf } from '../../../collections/request/property-values.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { rowsBytes } from '../../../collections/rows-codec.ts'
import { isKeyField, shardKeyOf, valuesOfKeys } from '../../../collections/sharding.ts'
import { storedFields } from './complete-rows.ts'
import { type Amount, type FieldIncrement, resolveIncrement } from './increments.ts'
import type { Mutation, Planner } from './mutation.ts'
import { isReadableByKey, type KeyRead, type ShardDraft } from './shard-draft.ts'
import { routeValues } from './shard-routing.ts'
import { type Key, keyColumnOf, keysOf, rowsOfKeys } from './staged-rows.ts'
import { changeRows } from './update-rows.ts'
import type { RowSource } from './write-rows.ts'

/** `updates` maps each key to its row in `source`, and to its position among the amounts of each increment. */
export function updateByKey(
  updates: ReadonlyMap<Key, number>,
  source: RowSource,
  amounts: readonly (readonly [name: string, by: readonly Amount[]])[],
): Planner {
  return (_call, collection) => {
    const { schema, properties } = collection
    const changes = source(
      { ...schema, fields: schema.fields.filter((field) => !isKeyField(field)) },
      { autoId: 'refused', isPartial: true, timeZone: timeZoneOf(properties) },
    )
    const increments = amounts.map(([name, all]) => ({
      all,
      one: all.map((by) => resolveIncrement(schema, name, by))[0] as FieldIncrement,
    }))
    const assigned = [...changes.columns.keys(), ...increments.map(({ one }) => one.field.id)]
    const keptIn = (version: Collection): number[] => storedFields(version, changes).map(({ id }) => id)
    const keys = [...updates.keys()]
    return byKey(collection, { keys, fields: keptIn(collection) }, async (draft) => {
      const stored = await readKeys(draft, keys, keptIn(draft.collection))
      const sources = keysOf(schema, stored).map((key) => updates.get(key) as number)
      await draft.admit(rowsBytes(stored) + rowsBytes(changes) * (keys.length - changes.count + 1))
      const own = increments.map(({ one, all }) => ({
        amounts: sources.map((at) => all[at] as Amount),
        ...one,
      }))
      const values = changes.count === 1 ? changes : gatherRows(changes, new Uint32Array(sources))
      return {
        change: changeRows(draft.collection, stored, values, own),
        assigned,
        effect: { result: stored.count },
      }
    })
  }
}

export function deleteByKey(keys: readonly Key[]): Planner {
  return (_call, collection) =>
    byKey(collection, { keys, fields: [] }, async (draft) => {
      const rows = await readKeys(draft, keys, [])
      return { change: { kind: 'delete', rows }, effect: { result: rows.count } }
    })
}

function byKey(collection: Collection, keyRead: KeyRead, plan: Mutation['plan']): Mutation {
  const { schema } = collection
  const { shards, shardValues } = routeValues(
    collection,
    shardKeyOf(schema) && [...new Set(valuesOfKeys(schema, keyRead.keys))],
  )
  return {
    content: { parameters: [], rows: null },
    shards,
    shardValues,
    footprint: { collection: collection.id, rows: keyRead.keys.map(String), bytes: 0 },
    keyRead: () => keyRead,
    plan,
    summarize: ([effect]) => ({ count: effect?.result ?? 0, rows: null }),
  }
}

function readKeys(draft: ShardDraft, keys: readonly Key[], fields: readonly number[]): Promise<Rows> {
  const { schema, name } = draft.collection
  if (!isReadableByKey(draft.collection))
    throw new RequestError(
      'parameterInvalid',
      `a staged write requires that '${name}' is loaded, and has one shard and one partition`,
    )
  return draft.read({ kind: 'keys', keys: keyColumnOf(schema, rowsOfKeys(schema, keys)), fields })
}
