/** Search hits as parallel arrays, which cross threads and sockets faster than an object per hit. */

import { setMember } from '../state/tables/values/stored-values.ts'
import type { Hit, Id, Row } from './api.ts'
import { type ResultRows, unpackRows } from './packed-rows.ts'

/** If the search returns only the primary key, `rows` is that field's name instead of an array. */
export type FlatHits = readonly [ids: readonly Id[], scores: readonly number[], rows: ResultRows | string]

/** The hits of several queries in their order, and how many belong to each. */
export type HitLists = readonly [counts: readonly number[], hits: FlatHits]

export function toHits([ids, scores, result]: FlatHits): Hit[] {
  const rows = typeof result === 'string' ? result : unpackRows(result)
  return ids.map((id, at) => ({
    id,
    score: scores[at] as number,
    row: typeof rows === 'string' ? rowOfKey(rows, id) : (rows[at] as Row),
  }))
}

/** V8 builds an object literal with a computed name in its runtime, which costs more than an assignment. */
function rowOfKey(name: string, id: Id): Row {
  const row = {}
  setMember(row, name, id)
  return row
}
