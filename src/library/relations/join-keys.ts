/** A join key is the list of a row's values in the fields of a relation. As in SQL, a key with a null matches no row. */

import { isDate } from 'node:util/types'
import type { Row } from '../../api/api.ts'
import type { Where } from '../../api/where-types.ts'

export type JoinKey = readonly unknown[]

/** Equal keys have equal texts, also if one table declares an integer and the other a bigint. */
export function textOf(key: JoinKey): string | null {
  if (key.includes(null)) return null
  const parts = key.map((value) => String(isDate(value) ? value.getTime() : value))
  return parts.length === 1 ? (parts[0] as string) : JSON.stringify(parts)
}

export function textIn(row: Row, fields: readonly string[]): string | null {
  return textOf(fields.map((field) => row[field]))
}

/** The distinct keys of `rows`, except those with a null. */
export function keysOf(rows: readonly Row[], fields: readonly string[]): JoinKey[] {
  const keys = new Map<string | null, JoinKey>()
  for (const row of rows) {
    const key = fields.map((field) => row[field])
    keys.set(textOf(key), key)
  }
  keys.delete(null)
  return [...keys.values()]
}

/**
 * Builds the conjuncts that match the rows with one of `keys`. Each field gets a conjunct of its own, from which the node
 * chooses buckets and an index. If several fields vary, a further conjunct lists their valid combinations.
 */
export function whereKeyIn(fields: readonly string[], keys: readonly JoinKey[]): Where[] {
  const columns = fields.map((field, at) => ({ field, at, values: [...new Set(keys.map((key) => key[at]))] }))
  const conjuncts: Row[] = columns.map(({ field, values }) => ({
    [field]: values.length === 1 ? values[0] : { in: values },
  }))
  const [widest, ...others] = columns
    .filter(({ values }) => values.length > 1)
    .sort((left, right) => right.values.length - left.values.length)
  if (widest !== undefined && others.length > 0) {
    const groups = Map.groupBy(keys, (key) => textOf(others.map(({ at }) => key[at])))
    const or = Array.from(groups.values(), (group) => ({
      ...Object.fromEntries(others.map(({ field, at }) => [field, group[0]?.[at]])),
      [widest.field]: { in: group.map((key) => key[widest.at]) },
    }))
    conjuncts.push({ or })
  }
  return conjuncts as Where[]
}
