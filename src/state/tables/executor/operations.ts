/** Runs one operation on a draft. An operation that throws has written nothing. */

import type { Field } from '../columns/schema.ts'
import type { Task } from '../common/task.ts'
import { TABLE, worded } from '../refusals/explain.ts'
import { fromSent } from '../refusals/sent-refusal.ts'
import type { Cell, Key } from '../values/cells.ts'
import { EMPTY_BLOCK, keysInBlock, type RowBlock, slotOfField } from '../values/row-block.ts'
import { isOptional } from '../values/spread-column.ts'
import { aggregateDraft } from './aggregate-draft.ts'
import { admitUpdate, assigns, changesTo } from './assignments.ts'
import type { Draft } from './draft.ts'
import { isInDroppedPartition, keptFields, mergeObjects, partitionFor } from './kept-values.ts'
import type { ArrayOperation, Effect, OperationOf, RowOperation } from './program.ts'
import { KeyTaken, Rejection } from './rejection.ts'
import { blockOfVersions, RowVersion, STEP_ROWS, TOMBSTONE, versionsOf } from './row-version.ts'
import { fieldIn, idsOfFields } from './table.ts'
import { conflictingRows } from './unique-rows.ts'
import { upsertBy } from './upsert-by.ts'

const ALL = (): boolean => true
const NONE = (): boolean => false

export function runOperation(
  draft: Draft,
  operation: Exclude<RowOperation, OperationOf<'related'>>,
): Task<Effect> {
  switch (operation.kind) {
    case 'get':
    case 'query':
    case 'count':
      return read(draft, operation)
    case 'aggregate':
      return aggregateDraft(draft, operation)
    case 'put':
      return put(draft, operation)
    case 'merge':
      return merge(draft, operation)
    case 'upsertBy':
      return upsertBy(draft, operation)
    case 'update':
      return update(draft, operation)
    case 'delete':
    case 'tombstones':
      return remove(draft, operation)
    case 'reject':
      throw new Rejection('parameterInvalid', fromSent(operation))
  }
}

function* read(draft: Draft, operation: OperationOf<'get' | 'query' | 'count'>): Task<Effect> {
  if (operation.kind === 'count') return { result: yield* draft.count(operation.filter) }
  if (operation.kind === 'get')
    return effectOf(draft, yield* draft.get(operation.keys, operation.fields), operation.fields)
  const rows = yield* draft.query(operation)
  return { result: rows.count, rows }
}

function* remove(draft: Draft, operation: OperationOf<'delete' | 'tombstones'>): Task<Effect> {
  const { table } = draft
  if (operation.kind === 'delete') {
    const rows = yield* select(draft, operation, operation.returned ?? [table.key.id], false)
    draft.write(
      rows.map(({ block, at }) => new RowVersion(block, at, TOMBSTONE)),
      NONE,
    )
    return effectOf(draft, rows, operation.returned)
  }
  const all = versionsOf(operation.rows, TOMBSTONE)
  const spared = operation.sparesVisible && (yield* rowsByKey(draft, operation.rows, [table.key.id], false))
  const rows = spared ? all.filter((row) => !spared.has(row.keyIn(table))) : all
  draft.write(rows, NONE)
  return { result: rows.length }
}

function effectOf(
  { table }: Draft,
  rows: readonly RowVersion[],
  fields: readonly number[] | undefined,
): Effect {
  return { result: rows.length, rows: fields && blockOfVersions(table, rows, fields) }
}

function* put(draft: Draft, operation: OperationOf<'put'>): Task<Effect> {
  const { table } = draft
  const { onConflict, onTakenKey, positions, returned } = operation
  let rows = versionsOf(operation.rows, operation.partition)
  if (onTakenKey !== undefined) {
    const taken = yield* rowsByKey(draft, operation.rows, [table.key.id], false)
    if (taken.size > 0 && onTakenKey === 'replan') throw new KeyTaken()
    rows = rows.filter((row) => !taken.has(row.keyIn(table)))
  }
  const conflicting = onConflict === 'replace' ? [] : yield* conflictingRows(draft, rows, onConflict)
  if (conflicting.length > 0) rows = [...new Set(rows).difference(new Set(conflicting))]
  draft.write(rows, ALL)
  return {
    result: operation.firstKey ?? operation.rows.count - conflicting.length,
    rows: returned && blockOfVersions(table, rows, returned),
    skipped: conflicting.length > 0 ? conflicting.map(({ at }) => positions?.[at] ?? at) : undefined,
  }
}

function* rowsByKey(
  draft: Draft,
  given: RowBlock,
  fields: readonly number[],
  needsPartitions: boolean,
): Task<ReadonlyMap<Key, RowVersion>> {
  const rows = yield* draft.get([...new Set(keysInBlock(given, draft.table.key))], fields, needsPartitions)
  return new Map(rows.map((row) => [row.keyIn(draft.table), row]))
}

function select(
  draft: Draft,
  operation: OperationOf<'update' | 'delete'>,
  fields: readonly number[],
  needsPartitions: boolean,
): Task<RowVersion[]> {
  const { selection, limit } = operation
  return 'expression' in selection || limit !== undefined
    ? selectFirst(draft, operation, fields, needsPartitions)
    : draft.get(selection, fields, needsPartitions)
}

function* selectFirst(
  draft: Draft,
  { selection, limit = Number.MAX_SAFE_INTEGER }: OperationOf<'update' | 'delete'>,
  fields: readonly number[],
  needsPartitions: boolean,
): Task<RowVersion[]> {
  if (!('expression' in selection))
    return (yield* draft.get(selection, fields, needsPartitions)).slice(0, limit)
  const { key } = draft.table
  // Only a read by key returns the partition of each row.
  const found = yield* draft.query({ filter: selection, fields: needsPartitions ? [key.id] : fields, limit })
  return needsPartitions ? yield* draft.get(keysInBlock(found, key), fields, true) : versionsOf(found)
}

function* update(draft: Draft, operation: OperationOf<'update'>): Task<Effect> {
  const { table } = draft
  const { changes, increments } = operation
  const stored = yield* select(draft, operation, keptFields(table, changes), operation.keepsPartitions)
  const members = table.dynamicField && changes[slotOfField(table.dynamicField.id)]
  const isUniform = increments.length === 0 && (members ?? '{}') === '{}'
  const shared =
    members === '{}' ? changes.with(slotOfField((table.dynamicField as Field).id), undefined) : changes
  if (stored.length > 1) yield* admitUpdate(draft, stored, shared)
  const rows = stored.slice()
  for (let at = 0; at < rows.length; at++) {
    if (at % STEP_ROWS === STEP_ROWS - 1) yield
    const row = rows[at] as RowVersion
    const own = isUniform ? shared : changesTo(table, row, shared, increments, at)
    rows[at] = row.changed(own, partitionFor(table, row, operation))
  }
  draft.write(rows, (id) => assigns(operation, id))
  return effectOf(draft, rows, operation.returned)
}

function* merge(draft: Draft, operation: OperationOf<'merge'>): Task<Effect> {
  const { table } = draft
  const { arrays, positions, partition, livePartitions } = operation
  const kept = keptFields(table, operation.rows.values).map((id) => fieldIn(table, id))
  const required = kept.filter((field) => !isOptional(field)).map(({ name }) => name)
  const fields = [table.key.id, ...idsOfFields(kept), ...arrays.map(([id]) => id)]
  const needsPartitions = operation.keepsPartitions || livePartitions !== undefined
  const present = yield* rowsByKey(draft, operation.rows, fields, needsPartitions)
  const defaults = new RowVersion(EMPTY_BLOCK, 0, partition)
  const rows = versionsOf(operation.rows).map((given) => {
    const position = positions?.[given.at] ?? given.at
    const found = present.get(given.keyIn(table))
    const stored =
      found === undefined || isInDroppedPartition(table, found, livePartitions) ? defaults : found
    if (stored === defaults && required.length > 0)
      throw new Rejection(
        'parameterInvalid',
        worded`row ${position} is not in the ${TABLE} yet, and lacks ${required.join(', ')}: send all fields`,
      )
    const changes: Cell[] = []
    for (const field of kept)
      changes[slotOfField(field.id)] = field.isDynamic
        ? mergeObjects(field, stored.cell(field), given.cell(field), position)
        : stored.cell(field)
    for (const [id, kind] of arrays) {
      const field = fieldIn(table, id)
      changes[slotOfField(id)] = mergeArrays(
        field,
        kind,
        stored.cell(field) as Items,
        given.cell(field) as Items,
        position,
      )
    }
    return given.changed(changes, partitionFor(table, stored, operation))
  })
  draft.write(rows, ALL)
  return effectOf(draft, rows, operation.returned)
}

type Items = readonly Cell[] | null

/** Appends the given items, or removes every occurrence of them. A null operand leaves the array unchanged. */
function mergeArrays(
  { name, maxCapacity }: Field,
  kind: ArrayOperation,
  stored: Items,
  given: Items,
  position: number,
): Items {
  if (given === null) return stored
  if (kind === 'remove') {
    const removed = new Set(given)
    return stored && stored.filter((item) => !removed.has(item))
  }
  const items = [...(stored ?? []), ...given]
  if (items.length <= maxCapacity) return items
  throw new Rejection(
    'parameterInvalid',
    `field '${name}', row ${position}: the array would have ${items.length} items, more than max_capacity ${maxCapacity}`,
  )
}
