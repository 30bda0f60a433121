/**
 * An autoID table generates its primary keys, but a client can also choose one, and a generated key must not
 * overwrite that row. Shards therefore record the ranges of chosen ("given") keys. The gateway allocates keys outside
 * those ranges, and guards the write against a key that a client chooses meanwhile.
 */

import { constraintsOf } from '../../../state/tables/catalog/constraints.ts'
import { AUTO_ID_MIN_LIMIT, AUTO_ID_MIN_PROPERTY, floorOf } from '../../../state/tables/catalog/key-floor.ts'
import type { Properties, Table } from '../../../state/tables/catalog/tables.ts'
import { DataType, primaryKeyOf, type Schema } from '../../../state/tables/columns/schema.ts'
import { idFieldOf } from '../../../state/tables/columns/sharding.ts'
import type { RowOperation } from '../../../state/tables/executor/program.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { ShardStep } from '../../../state/tables/shard/execute-shard.ts'
import {
  coverRanges,
  findOverlap,
  type KeyRange,
  parseRanges,
} from '../../../state/tables/shard/given-keys.ts'
import type { Key } from '../../../state/tables/values/cells.ts'
import { keysInBlock, type RowBlock, toBlock } from '../../../state/tables/values/row-block.ts'
import { type Call, newestVersion } from '../call/call.ts'
import { constrain } from '../constraints/define-constraints.ts'
import { requireLoaded } from '../reads/read-rows.ts'
import { shardNumbers } from '../shards/shard-routing.ts'
import { GatewayStore } from '../store/gateway-store.ts'
import { attemptOn, ShardAttempt } from '../store/shard-attempt.ts'
import type { GeneratedKeys, RowPlan } from './row-plan.ts'

/** Validates `holdfast.autoid.min`. */
export function checkAutoIdMin(properties: Properties): void {
  const text = properties[AUTO_ID_MIN_PROPERTY]
  if (text === undefined) return
  if (!/^\d+$/.test(text) || Number(text) > AUTO_ID_MIN_LIMIT)
    throw new RequestError(
      'parameterInvalid',
      `${AUTO_ID_MIN_PROPERTY} must be an integer from 0 to ${AUTO_ID_MIN_LIMIT}, not '${text}'`,
    )
}

/**
 * Builds the operation of a plan in the attempt's shard, with the keys that it needs, and adds the guards for its keys to the
 * attempt. A plan with `sharedKeys` needs `firstKey`. Returns a promise only if it generates or checks keys.
 */
export function operationWithKeys(
  attempt: ShardAttempt,
  plan: RowPlan,
  firstKey?: number,
): RowOperation | Promise<RowOperation> {
  const { countNewKeys, givenKeys } = plan
  if (countNewKeys !== undefined)
    return allocateRowIds([attempt], countNewKeys(attempt.number)).then((keys) =>
      plan.operationIn(attempt, keys),
    )
  if (givenKeys?.length && constraintsOf(attempt.table).givenKeysEnd !== undefined)
    attempt.givenKeys.push(...rangesOf(givenKeys))
  const operation = plan.operationIn(
    attempt,
    firstKey === undefined ? undefined : { firstKey, onTakenKey: undefined },
  )
  return plan.hasReservedKeys === true && operation.kind === 'put'
    ? guardReserved(attempt, operation.rows).then((onTakenKey) => ({ ...operation, onTakenKey }))
    : operation
}

/**
 * Allocates `count` consecutive keys that no row has. `attempts` has one item for each shard that may receive them, and
 * each gets a guard on the keys.
 */
export async function allocateRowIds(
  attempts: readonly ShardAttempt[],
  count: number,
): Promise<GeneratedKeys> {
  const { call } = attempts[0] as ShardAttempt
  let floor = floorOf(await withKeyFloor(attempts))
  const given = (await Promise.all(attempts.map((one) => givenRanges(one)))).flat()
  for (let step = count; ; step *= 2) {
    const first = await call.catalog.allocateIds(count, floor)
    // Do not write if the client has disconnected, because it is about to retry through another node.
    call.signal?.throwIfAborted()
    const range = [first, first + count - 1] as const
    const overlap = findOverlap(given, range)
    if (overlap === undefined) {
      for (const attempt of attempts) attempt.generatedKeys.push(range)
      return { firstKey: first, onTakenKey: undefined }
    }
    if (overlap[1] < AUTO_ID_MIN_LIMIT) floor = overlap[1] + 1
    else if (await areUnused(attempts, first, count)) return { firstKey: first, onTakenKey: 'replan' }
    // The step doubles, so that a long run of chosen keys takes few lookups.
    else floor = Math.min(first + step, AUTO_ID_MIN_LIMIT)
  }
}

/** As `allocateRowIds`, for keys that no single attempt writes. Each attempt must check its own with `guardReserved`. */
export async function reserveIds(
  call: Call,
  table: Table,
  count: number,
  preferred?: number,
): Promise<number> {
  const attempts = shardNumbers(table).map((number) => attemptOn(call, table, number))
  if (preferred !== undefined && (await areUnused(attempts, preferred, count))) return preferred
  return (await allocateRowIds(attempts, count)).firstKey
}

/**
 * Guards keys from `reserveIds`, or returns `omit` if a client may have chosen one of them since. The insert cannot
 * take new keys then, because other shards may have written their rows. It omits the rows whose keys are taken, as if
 * the client's concurrent upsert had come later and replaced them.
 */
async function guardReserved(attempt: ShardAttempt, rows: RowBlock): Promise<GeneratedKeys['onTakenKey']> {
  if (rows.count === 0) return undefined
  const given = await givenRanges(attempt)
  const ranges = rangesOf(generableKeys(attempt.layout.schema, rows))
  if (ranges.some((range) => findOverlap(given, range))) return 'omit'
  attempt.generatedKeys.push(...ranges)
  return undefined
}

/** The keys of the rows that the collection could generate. Those that an import copies from Milvus are beyond that range. */
export function generableKeys(schema: Schema, rows: RowBlock): number[] {
  if (!idFieldOf(schema).isAutoId) return []
  return keysInBlock(rows, idFieldOf(schema))
    .map(Number)
    .filter((key) => Number.isSafeInteger(key) && key >= 0)
}

function rangesOf(keys: readonly number[]): KeyRange[] {
  return coverRanges(keys.map((key) => [key, key]))
}

/** The shard checks generated keys against its ranges, so a write can read them from the leader's replica without a ReadIndex round. */
async function givenRanges(
  { call, table, shard, givenKeys }: ShardAttempt,
  consistency: 'local' | 'linearizable' = 'local',
): Promise<readonly KeyRange[]> {
  if (constraintsOf(table).givenKeysEnd === undefined) return []
  const step = [ShardStep.givenKeys]
  const local = consistency === 'local' ? await call.router.readAsLeader(shard, step) : null
  return [...parseRanges(local ?? (await call.router.ask(shard, step, false))), ...givenKeys]
}

/** Records in the catalog that a client is about to write a key that could also be generated. */
export async function declareGivenKeys(
  call: Call,
  table: Table,
  { givenKeys = [] }: Pick<RowPlan, 'givenKeys'>,
): Promise<void> {
  if (givenKeys.length === 0 || areKeysDeclared(table, givenKeys)) return
  await changeOnce(call, table, async (current) =>
    areKeysDeclared(current, givenKeys)
      ? current
      : constrain(call, current, { kind: 'givenKeys', end: declaredEndOf(givenKeys) }),
  )
}

export function areKeysDeclared(table: Table, givenKeys: readonly number[]): boolean {
  return declaredEndOf(givenKeys) <= (constraintsOf(table).givenKeysEnd ?? 0)
}

function declaredEndOf(givenKeys: readonly number[]): number {
  let end = 1
  for (const key of givenKeys) while (end <= key && key < AUTO_ID_MIN_LIMIT) end *= 2
  return end
}

export function consecutiveIds(first: number, count: number): number[] {
  const ids: number[] = []
  while (ids.length < count) ids.push(first + ids.length)
  return ids
}

export function idsAsKeys(schema: Schema, ids: readonly number[]): readonly Key[] {
  return idFieldOf(schema).type === DataType.int64 ? ids : ids.map(String)
}

async function areUnused(attempts: readonly ShardAttempt[], first: number, count: number): Promise<boolean> {
  const { table } = attempts[0] as ShardAttempt
  const [field, keys] = [idFieldOf(table.schema), idsAsKeys(table.schema, consecutiveIds(first, count))]
  // A lookup in the stored records can name only the primary key.
  if (field.isRowId) requireLoaded(table)
  const found = await Promise.all(
    attempts.map((attempt) => new GatewayStore(attempt).rowsListed(field, keys)),
  )
  return found.flat().every((rows) => rows.count === 0)
}

/**
 * Returns the table with a floor for its generated keys. Releases before 0.6 did not declare chosen keys, so the
 * first insert into a loaded table looks up the highest key and records it in the catalog.
 */
async function withKeyFloor(attempts: readonly ShardAttempt[]): Promise<Table> {
  const { call, table } = attempts[0] as ShardAttempt
  const { id, name, type } = primaryKeyOf(table.schema)
  const isNeeded = ({ loaded, constraints }: Table): boolean =>
    loaded !== null && constraints?.keyFloor === undefined
  if (!isNeeded(table) || type !== DataType.int64) return table
  return changeOnce(call, table, async (current) => {
    if (!isNeeded(current)) return current
    const filter = { expression: `${name} < ${AUTO_ID_MIN_LIMIT}`, values: [], partitions: null }
    const orderBy = [{ field: id, path: [], isDescending: true, isNullFirst: false }]
    const request = { filter, fields: [], limit: 1, orderBy }
    const highest = await Promise.all(
      attempts.map(({ number }) =>
        new GatewayStore(new ShardAttempt(call, current, number)).rowsMatching(request),
      ),
    )
    const floor =
      1 +
      Math.max(
        0,
        ...highest.flatMap((rows) => keysInBlock(toBlock(rows), primaryKeyOf(current.schema)).map(Number)),
      )
    return constrain(call, current, { kind: 'keyFloor', floor })
  })
}

/**
 * Runs a catalog change on the newest version of the table. Concurrent writes take turns, so that only the first
 * one proposes it.
 */
function changeOnce(call: Call, table: Table, change: (current: Table) => Promise<Table>): Promise<Table> {
  return call.catalogChanges.run([String(table.id)], () => change(newestVersion(call, table)))
}

/** A floor above every key that the table has generated or been given, including those of deleted rows. */
export async function usedKeysEnd(call: Call, table: Table): Promise<number> {
  const given = await Promise.all(
    shardNumbers(table).map((number) => givenRanges(attemptOn(call, table, number), 'linearizable')),
  )
  const ends = given.flat().flatMap(([, last]) => (last < AUTO_ID_MIN_LIMIT ? last + 1 : []))
  const { nextRowId } = await call.catalog.read()
  return Math.min(AUTO_ID_MIN_LIMIT, Math.max(nextRowId, floorOf(table), ...ends))
}
