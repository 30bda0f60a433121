/**
 * Attaches related rows and counts to the rows of a result. A read for each row would make a page of 1,000 rows cost 1,000 round
 * trips, so one read takes the keys of many rows, and all reads of one level of `with` run concurrently.
 */

import type { Row } from '../../api/api.ts'
import { type JoinKey, keysOf, textIn, textOf, whereKeyIn } from './join-keys.ts'
import { and, BATCH_ROWS_MAX, type Matcher } from './matcher.ts'
import { type Attachment, LIMIT_MAX, type Output } from './parse-options.ts'
import type { Table } from './relation-graph.ts'

/** A read of its own costs about as much as this many rows, so a shared read may return as many surplus rows for each parent. */
const SURPLUS_ROWS = 16
const SHARED_READS_MAX = 2

/** The fields to read: those that the application asked for, and the join keys. Undefined means all. */
export function fieldsToRead(
  { fields, attachments, counts }: Output,
  keys: readonly string[] = [],
): string[] | undefined {
  return (
    fields && [
      ...new Set([
        ...fields,
        ...keys,
        ...[...attachments, ...(counts ?? [])].flatMap(({ relation }) => relation.from),
      ]),
    ]
  )
}

/** Completes `rows` in place. They were read with `fieldsToRead(output, keys)`. */
export async function attach(
  matcher: Matcher,
  table: Table,
  rows: Row[],
  output: Output,
  keys?: readonly string[],
): Promise<Row[]> {
  const { fields, attachments, counts } = output
  const columns = await allEnded<unknown[]>([
    ...attachments.map((attachment) => relatedRows(matcher, rows, attachment)),
    ...(counts ?? []).map((count) => relatedCounts(matcher, rows, count)),
  ])
  const isReturned = (field: string): boolean =>
    field === 'id' || field === table.declaration.shardBy || fields?.includes(field) === true
  const hidden = isReturned('*')
    ? []
    : (fieldsToRead(output, keys) ?? []).filter((field) => !isReturned(field))
  for (const [at, row] of rows.entries()) {
    let column = 0
    for (const field of hidden) Reflect.deleteProperty(row, field)
    for (const { relation } of attachments) row[relation.name] = columns[column++]?.[at]
    if (counts !== null)
      row['_count'] = Object.fromEntries(
        counts.map(({ relation }) => [relation.name, columns[column++]?.[at]]),
      )
  }
  return rows
}

async function relatedCounts(
  matcher: Matcher,
  rows: readonly Row[],
  { relation, condition }: Attachment,
): Promise<number[]> {
  const counts = await inBatches(keysOf(rows, relation.from), BATCH_ROWS_MAX, (keys) =>
    matcher.countRelated(relation, condition, keys),
  )
  return rows.map((row) => counts.get(textIn(row, relation.from)) ?? 0)
}

async function relatedRows(
  matcher: Matcher,
  rows: readonly Row[],
  attachment: Attachment,
): Promise<(Row[] | Row | null)[]> {
  const { relation, output, limit } = attachment
  const { target, from, to, isMany } = relation
  const size =
    limit === undefined ? BATCH_ROWS_MAX : Math.max(1, Math.floor(LIMIT_MAX / (limit + SURPLUS_ROWS)))
  const groups = await inBatches(keysOf(rows, from), size, (keys) => readGroups(matcher, attachment, keys))
  await attach(matcher, target, [...groups.values()].flat(), output, to)
  return rows.map((row) => {
    const group = groups.get(textIn(row, from)) ?? []
    return isMany ? group : (group[0] ?? null)
  })
}

/**
 * Reads the related rows of each key. The node has no limit for each key, and one parent may have 100,000 children. So a shared
 * read returns the children of one parent after another, up to a total limit. The parents that the shared reads do not reach
 * each get a read of their own, all in one further round trip.
 */
async function readGroups(
  matcher: Matcher,
  attachment: Attachment,
  keys: readonly JoinKey[],
): Promise<Map<string | null, Row[]>> {
  const { relation, condition, output, orderBy, limit } = attachment
  const { target, to } = relation
  const fields = fieldsToRead(output, to)
  const read = (some: readonly JoinKey[], range = { orderBy, limit }): Promise<Row[]> =>
    matcher.query(target, and(condition, whereKeyIn(to, some)), range, fields)
  const byKey = (rows: Row[]): Map<string | null, Row[]> => Map.groupBy(rows, (row) => textIn(row, to))
  if (limit === undefined) return byKey(await read(keys))

  const groups = new Map<string | null, Row[]>()
  const byParent = { ...Object.fromEntries(to.map((field) => [field, 'asc' as const])), ...orderBy }
  let pending = keys
  for (let round = 0; round < SHARED_READS_MAX && pending.length > 1; round++) {
    const total = pending.length * (limit + SURPLUS_ROWS)
    const rows = await read(pending, { orderBy: byParent, limit: total })
    const truncated = rows.length < total ? null : textIn(rows.at(-1) as Row, to)
    for (const [text, group] of byKey(rows))
      if (text !== truncated || group.length >= limit) groups.set(text, group.slice(0, limit))
    pending = truncated === null ? [] : pending.filter((key) => !groups.has(textOf(key)))
  }
  await allEnded(pending.map(async (key) => groups.set(textOf(key), await read([key]))))
  return groups
}

async function inBatches<Value>(
  keys: readonly JoinKey[],
  size: number,
  read: (keys: readonly JoinKey[]) => Promise<Map<string | null, Value>>,
): Promise<Map<string | null, Value>> {
  const reads = Array.from({ length: Math.ceil(keys.length / size) }, (_, at) =>
    read(keys.slice(at * size, (at + 1) * size)),
  )
  return new Map((await allEnded(reads)).flatMap((batch) => [...batch]))
}

/** As `Promise.all`, but waits for every read, so that none outlives its snapshot or overlaps a transaction's next write. */
async function allEnded<Result>(reads: readonly Promise<Result>[]): Promise<Result[]> {
  await Promise.allSettled(reads)
  return Promise.all(reads)
}
