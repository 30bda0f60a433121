/**
 * Adds unique constraints: declare, fence, validate, publish (docs/internals/design/tables/transactions.md).
 *
 * Failure model: an interrupted call leaves a constraint that new writes obey. Calling again validates it or removes it.
 */

import { constraintsOf, fieldsReadBy, uniqueOn } from '../../../state/tables/catalog/constraints.ts'
import { referrersOf } from '../../../state/tables/catalog/references.ts'
import {
  type ConstraintChange,
  type ReferenceChange,
  type Table,
  tableWithId,
  type UniqueRule,
} from '../../../state/tables/catalog/tables.ts'
import { type Column, hasValue, type Rows } from '../../../state/tables/columns/column.ts'
import { consecutiveRows, gatherRows } from '../../../state/tables/columns/gather-rows.ts'
import { primaryKeyOf, type Schema } from '../../../state/tables/columns/schema.ts'
import { shardKeyOf } from '../../../state/tables/columns/sharding.ts'
import { asRejection, type Rejection } from '../../../state/tables/executor/rejection.ts'
import type { RowFilter } from '../../../state/tables/executor/row-selection.ts'
import { versionsOf } from '../../../state/tables/executor/row-version.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { everyRow, requireDistinct, rowsWithValues } from '../../../state/tables/executor/unique-rows.ts'
import { coverageOf, watchedFields } from '../../../state/tables/executor/unique-values.ts'
import { expressionOf } from '../../../state/tables/filter/expression.ts'
import { comparison, constantOf, nameOf } from '../../../state/tables/filter/syntax/build-syntax.ts'
import { TABLE, worded } from '../../../state/tables/refusals/explain.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { shardId } from '../../../state/tables/shard/shard-records.ts'
import { hashesOf } from '../../../state/tables/shard/watches.ts'
import type { Key } from '../../../state/tables/values/cells.ts'
import { keysInBlock, toBlock } from '../../../state/tables/values/row-block.ts'
import type { Call } from '../call/call.ts'
import { randomReceipt } from '../call/request-tags.ts'
import { ChangeRefused } from '../catalog/table-catalog.ts'
import { writeDirectly } from '../frames/shard-steps.ts'
import { requireLoaded } from '../reads/read-rows.ts'
import { shardNumbers } from '../shards/shard-routing.ts'
import { GatewayStore, runOnGateway } from '../store/gateway-store.ts'
import { attemptOn } from '../store/shard-attempt.ts'

const PAGE_ROWS = 1_024
/** A bitmap of 4 MiB. Among a million distinct values, about 1.5% find their bit set. */
const SEEN_BITS = 2 ** 25
const PROGRESS_ROWS = 1_024 * PAGE_ROWS

export function requireUniqueSupport(name: string, shardCount: number): void {
  if (shardCount > 1)
    throw new RequestError(
      'parameterInvalid',
      worded`a unique constraint requires one shard, but ${TABLE} '${name}' has ${shardCount}`,
    )
}

/** Rows that are equal in such a constraint are in one shard, which can therefore enforce it. */
export function requireShardKeyIn(schema: Schema, fields: readonly number[]): void {
  const shardKey = shardKeyOf(schema)
  if (shardKey === null || fields.includes(shardKey.id)) return
  const names = fields.map((id) => schema.fields.find((field) => field.id === id)?.name)
  throw new RequestError(
    'parameterInvalid',
    `a unique constraint of a sharded table must include the shard key '${shardKey.name}', but (${names.join(', ')}) does not`,
  )
}

/** Needs no loaded table. Returns false if the table has been written to, because its rows would need validation. */
export async function addUniqueIfEmpty(call: Call, found: Table, rule: UniqueRule): Promise<boolean> {
  if (uniqueOn(found, rule)?.isValid === true) return true
  if (found.shardCount > 1) return false
  const isWritten = async (): Promise<boolean> =>
    (await call.reader.nextSequence(shardId({ collection: found.id, number: 0 }))) > 1
  if (await isWritten()) return false
  const table = await constrain(call, found, { kind: 'add', ...rule })
  await fenceWriters(call, table)
  if (await isWritten()) return false
  await constrain(call, table, { kind: 'validate', id: uniqueOn(table, rule)?.id ?? 0 })
  return true
}

export async function addUnique(call: Call, found: Table, rule: UniqueRule): Promise<void> {
  if (uniqueOn(found, rule)?.isValid === true) return
  if (shardKeyOf(found.schema) === null) requireUniqueSupport(found.name, found.shardCount)
  requireShardKeyIn(found.schema, rule.fields)
  requireLoaded(found)
  const table = await constrain(call, found, { kind: 'add', ...rule })
  const id = uniqueOn(table, rule)?.id ?? 0
  await fenceWriters(call, table)
  let duplicate: Rejection | null = null
  for (const number of shardNumbers(table))
    duplicate ??= await validate(call, table, number, rule).catch(asRejection)
  const changed = await constrain(call, table, { kind: duplicate ? 'abandon' : 'validate', id })
  if (uniqueOn(changed, rule)?.isValid !== true)
    throw (
      duplicate ??
      new RequestError('indexNotFound', 'the constraint was dropped while it was validated; create it again')
    )
}

/** Sets the bit of each row's hash, and returns the rows whose bit was set already. The later of two equal rows is always among them. */
function possibleDuplicates(page: Rows, rule: UniqueRule, seen: Uint8Array): Rows {
  const hashes = hashesOf(page, watchedFields(rule))
  const columns = rule.fields.map((id) => page.columns.get(id) as Column)
  const repeated = consecutiveRows(0, page.count)
    .filter((row) => columns.every(({ validity }) => hasValue(validity, row)))
    .filter((_, at) => {
      const bit = (hashes[at] as number) % SEEN_BITS
      const before = seen[bit >>> 3] as number
      seen[bit >>> 3] = before | (1 << (bit & 7))
      return seen[bit >>> 3] === before
    })
  return gatherRows(page, repeated)
}

/** Looks the possible duplicates of each page up in the index, so the memory does not grow with the table. */
async function validate(call: Call, definition: Table, number: number, rule: UniqueRule): Promise<null> {
  const table = tableLayoutOf(definition)
  const { key, name } = table
  const fields = fieldsReadBy(rule)
  const coveredAfter = (last?: Key): RowFilter => {
    const after = last === undefined ? [] : [comparison(nameOf(key.name), '>', constantOf(last))]
    return everyRow(table, expressionOf(...after, ...coverageOf(table, rule)))
  }
  let filter = coveredAfter()
  let seen: Uint8Array | undefined
  for (let rows = PAGE_ROWS; ; rows += PAGE_ROWS) {
    const store = new GatewayStore(attemptOn(call, definition, number))
    const page = await store.rowsMatching({ filter, fields, limit: PAGE_ROWS })
    if (page.count === 0) return null
    seen ??= new Uint8Array(SEEN_BITS / 8)
    const suspects = versionsOf(toBlock(possibleDuplicates(page, rule, seen)))
    requireDistinct(table, suspects, rule)
    requireDistinct(table, await runOnGateway(rowsWithValues(store, suspects, rule), [store]), rule)
    if (page.count < PAGE_ROWS) return null
    if (rows % PROGRESS_ROWS === 0)
      call.logger.info('validating a unique constraint', { collection: name, rows })
    filter = coveredAfter(keysInBlock(toBlock(page), key).at(-1))
  }
}

/** Makes the shards refuse rows that were planned without the table's newest constraint. */
export async function fenceWriters(call: Call, table: Table): Promise<void> {
  const guards = {
    keyField: primaryKeyOf(table.schema).id,
    constraintRevision: constraintsOf(table).revision,
    enforcesRevision: referrersOf(table).length > 0 ? 'withDeletes' : true,
  } as const
  await Promise.all(
    shardNumbers(table).map((number) =>
      writeDirectly(call.router, {
        shard: shardId({ collection: table.id, number }),
        batches: [],
        guards,
      }),
    ),
  )
}

function isReferenceChange(change: ConstraintChange | ReferenceChange): change is ReferenceChange {
  return change.kind.endsWith('Reference')
}

/** Follows the table through a concurrent rename. */
export async function constrain(
  call: Call,
  table: Table,
  change: ConstraintChange | ReferenceChange,
): Promise<Table> {
  const { id, database, name } = table
  try {
    const target = { database, collection: name, id }
    const changed = await call.catalog.change(
      isReferenceChange(change)
        ? { kind: 'refer', change, ...target }
        : { kind: 'constrain', change, ...target, receipt: randomReceipt(call) },
    )
    return tableWithId(changed, id) ?? table
  } catch (error) {
    const renamed = error instanceof ChangeRefused ? tableWithId(await call.catalog.read(), id) : null
    if (renamed === null || (renamed.name === name && renamed.database === database)) throw error
    return constrain(call, renamed, change)
  }
}
