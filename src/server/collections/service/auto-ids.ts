/** Allocates the primary keys of autoID collections, and keeps them apart from the keys that clients choose. */

import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { Collection, Properties } from '../../../collections/catalog/collections.ts'
import { constraintsOf } from '../../../collections/catalog/constraints.ts'
import type { Rows } from '../../../collections/column.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { DataType, primaryKeyOf, type Schema } from '../../../collections/schema.ts'
import { ShardStep } from '../../../collections/shard/execute-shard.ts'
import {
  coverRanges,
  findOverlap,
  type KeyRange,
  parseRanges,
} from '../../../collections/shard/given-keys.ts'
import { declaredSchema, idFieldOf } from '../../../collections/sharding.ts'
import { type Call, requireVersion3 } from './call.ts'
import { constrain } from './define-constraints.ts'
import { type Mutation, shardNumbers } from './mutation.ts'
import { requireLoaded } from './read-rows.ts'
import { newestVersion, ShardDraft } from './shard-draft.ts'
import { type Key, keysOf, rowsOfKeys } from './staged-rows.ts'

/** Generated keys start at this collection property or above. An import sets it past the keys that it copied. */
export const AUTO_ID_MIN_PROPERTY = 'holdfast.autoid.min'

/**
 * The maximum value of `holdfast.autoid.min`. Generated keys never get this large, and skipping further ahead would exhaust
 * the safe integer range.
 */
export const AUTO_ID_MIN_LIMIT = 2 ** 48

/** Marks an upsert whose keys come from `reserveIds`, and so cannot be generated again. */
export const RESERVED_KEYS_HEADER = 'holdfast-reserved-keys'

/** The keys per lookup of generated keys. */
const LISTED_KEYS_MAX = 16_384

/**
 * Validates `holdfast.autoid.min`. It requires cluster version 3, because nodes before release 0.3 ignore it and would
 * generate keys that are in use.
 */
export function checkAutoIdMin(call: Call, properties: Properties): void {
  const text = properties[AUTO_ID_MIN_PROPERTY]
  if (text === undefined) return
  requireVersion3(call, `the property ${AUTO_ID_MIN_PROPERTY}`)
  if (!/^\d+$/.test(text) || Number(text) > AUTO_ID_MIN_LIMIT)
    throw new RequestError(
      'parameterInvalid',
      `${AUTO_ID_MIN_PROPERTY} must be an integer from 0 to ${AUTO_ID_MIN_LIMIT}, not '${text}'`,
    )
}

/** The first of `count` consecutive keys that no row has. `drafts` are those of all shards, and guard the keys. */
export async function allocateRowIds(
  drafts: readonly ShardDraft[],
  count: number,
  preferred?: number,
): Promise<number> {
  const { call, collection } = drafts[0] as ShardDraft
  const isUnused = async (first: number): Promise<boolean> => {
    const keys = keysOf(declaredSchema(collection.schema), generatedKeys(collection.schema, first, count))
    return (await Promise.all(drafts.map((draft) => keysInUse(draft, keys)))).every(({ size }) => size === 0)
  }
  if (preferred !== undefined && (await isUnused(preferred))) return preferred
  let floor = floorOf(await withKeyFloor(drafts))
  const given = (await Promise.all(drafts.map(givenRanges))).flat()
  for (let step = count; ; step *= 2) {
    const first = await call.catalog.allocateIds(count, floor)
    // Do not write if the client has disconnected, because it is about to retry through another node.
    call.signal?.throwIfAborted()
    const range = [first, first + count - 1] as const
    const overlap = findOverlap(given, range)
    if (overlap === undefined) {
      for (const draft of drafts) guardGenerated(draft, [range])
      return first
    }
    if (overlap[1] < AUTO_ID_MIN_LIMIT) floor = overlap[1] + 1
    else if (await isUnused(first)) return first
    // The step doubles, so that a long run of chosen keys takes few lookups.
    else floor = Math.min(first + step, AUTO_ID_MIN_LIMIT)
  }
}

/** As `allocateRowIds`, for keys that no single draft writes. Each draft must check its own with `overtakenRows`. */
export function reserveIds(
  call: Call,
  collection: Collection,
  count: number,
  preferred?: number,
): Promise<number> {
  const drafts = shardNumbers(collection).map((number) => new ShardDraft(call, collection, number, false))
  return allocateRowIds(drafts, count, preferred)
}

/**
 * The positions of the rows whose keys a client has chosen since `reserveIds`. Other shards may have their rows already, so the
 * insert keeps its keys and omits these rows: the client's concurrent upsert is ordered after it.
 */
export async function overtakenRows(draft: ShardDraft, rows: Rows): Promise<number[]> {
  if (rows.count === 0) return []
  const { schema } = draft.collection
  const [given, ranges] = [await givenRanges(draft), rangesOf(generableKeys(schema, rows))]
  if (!ranges.some((range) => findOverlap(given, range))) {
    guardGenerated(draft, ranges)
    return []
  }
  const keys = keysOf(schema, rows)
  const used = await keysInUse(draft, keys)
  return keys.flatMap((key, row) => (used.has(key) ? row : []))
}

/** The keys of the rows that the collection could generate. Those that an import copies from Milvus are beyond that range. */
export function generableKeys(schema: Schema, rows: Rows): number[] {
  if (!idFieldOf(schema).isAutoId) return []
  return keysOf(declaredSchema(schema), rows)
    .map(Number)
    .filter((key) => Number.isSafeInteger(key) && key >= 0)
}

/** Makes the shard record that a client has chosen these keys. */
export function guardGiven(draft: ShardDraft, keys: readonly number[]): void {
  if (constraintsOf(draft.collection).givenKeysEnd !== undefined) draft.givenKeys.push(...rangesOf(keys))
}

function guardGenerated(draft: ShardDraft, ranges: readonly KeyRange[]): void {
  if (draft.call.clusterVersion() >= FEATURE_VERSIONS.transactions) draft.generatedKeys.push(...ranges)
}

function rangesOf(keys: readonly number[]): KeyRange[] {
  return coverRanges(keys.map((key) => [key, key]))
}

async function givenRanges({ call, collection, shard, givenKeys }: ShardDraft): Promise<readonly KeyRange[]> {
  if (constraintsOf(collection).givenKeysEnd === undefined) return []
  return [...parseRanges(await call.router.ask(shard, [ShardStep.givenKeys], false)), ...givenKeys]
}

/** Records in the catalog that a client is about to write a key that could also be generated. */
export async function declareGivenKeys(
  call: Call,
  collection: Collection,
  { givenKeys = [] }: Mutation,
): Promise<void> {
  if (givenKeys.length === 0 || call.clusterVersion() < FEATURE_VERSIONS.transactions) return
  let end = 1
  for (const key of givenKeys) while (end <= key && key < AUTO_ID_MIN_LIMIT) end *= 2
  const isDeclared = (one: Collection): boolean => end <= (constraintsOf(one).givenKeysEnd ?? 0)
  if (!isDeclared(collection))
    await changeOnce(call, collection, async (current) =>
      isDeclared(current) ? current : constrain(call, current, { kind: 'givenKeys', end }),
    )
}

export function generatedKeys(schema: Schema, first: number, count: number): Rows {
  return rowsOfKeys(
    declaredSchema(schema),
    Array.from({ length: count }, (_, row) => first + row),
  )
}

export function floorOf({ properties, minRowId = 0, constraints }: Collection): number {
  const wanted = Number(properties[AUTO_ID_MIN_PROPERTY] ?? 0)
  return Math.max(
    Number.isInteger(wanted) && wanted <= AUTO_ID_MIN_LIMIT ? wanted : 0,
    minRowId,
    constraints?.keyFloor ?? 0,
  )
}

async function keysInUse(draft: ShardDraft, keys: readonly Key[]): Promise<ReadonlySet<Key>> {
  const { schema, loaded } = draft.collection
  const { id, name, isRowId } = idFieldOf(schema)
  // A lookup in the stored records can name only the primary key.
  if (isRowId) requireLoaded(draft.collection)
  const expression = `${name} in {keys}`
  const used = new Set<Key>()
  for (let from = 0; from < keys.length; from += LISTED_KEYS_MAX) {
    const values = new Map([['keys', keys.slice(from, from + LISTED_KEYS_MAX)]])
    const rows = await draft.read({
      kind: 'query',
      choice: { expression, values, partitions: null },
      fields: isRowId ? [id] : [],
      limit: LISTED_KEYS_MAX,
      ...(loaded === null && { isStored: true }),
    })
    for (const key of keysOf(declaredSchema(schema), rows)) used.add(key)
  }
  return used
}

/** Releases before 0.6 did not declare chosen keys, so the first insert into a loaded collection looks up the highest key. */
async function withKeyFloor(drafts: readonly ShardDraft[]): Promise<Collection> {
  const { call, collection } = drafts[0] as ShardDraft
  const { id, name, type } = primaryKeyOf(collection.schema)
  const isNeeded = ({ loaded, constraints }: Collection): boolean =>
    loaded !== null && constraints?.keyFloor === undefined
  if (
    !isNeeded(collection) ||
    type !== DataType.int64 ||
    call.clusterVersion() < FEATURE_VERSIONS.transactions
  )
    return collection
  return changeOnce(call, collection, async (current) => {
    if (!isNeeded(current)) return current
    const choice = { expression: `${name} < ${AUTO_ID_MIN_LIMIT}`, values: new Map(), partitions: null }
    const orderBy = [{ field: id, path: [], isDescending: true, isNullFirst: false }]
    const request = { kind: 'query', choice, fields: [], limit: 1, orderBy } as const
    const highest = await Promise.all(
      drafts.map(({ number }) => new ShardDraft(call, current, number, false).read(request)),
    )
    const floor = 1 + Math.max(0, ...highest.flatMap((rows) => keysOf(current.schema, rows).map(Number)))
    return constrain(call, current, { kind: 'keyFloor', floor })
  })
}

/** Concurrent writes take turns, so that only the first one proposes the change. */
function changeOnce(
  call: Call,
  collection: Collection,
  change: (current: Collection) => Promise<Collection>,
): Promise<Collection> {
  return call.writer.catalogChanges.run([String(collection.id)], () =>
    change(newestVersion(call, collection)),
  )
}
