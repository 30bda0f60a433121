/** Allocates the primary keys of autoID collections, and keeps them apart from the keys that clients choose. */

import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import { MilvusError } from '../../../milvus/status.ts'
import type { Collection, Properties } from '../../../vector/catalog/collections.ts'
import { constraintsOf } from '../../../vector/catalog/constraints.ts'
import type { Rows } from '../../../vector/column.ts'
import { DataType, primaryKeyOf, type Schema } from '../../../vector/schema.ts'
import { type Call, requireVersion3 } from './call.ts'
import { constrain } from './define-constraints.ts'
import { type Mutation, shardNumbers } from './mutation.ts'
import { newestVersion, ShardDraft } from './shard-draft.ts'
import { keysOf, rowsOfKeys, scalarsOf } from './staged-rows.ts'

/** Generated keys start at this collection property or above. An import sets it past the keys that it copied. */
export const AUTO_ID_MIN_PROPERTY = 'holdfast.autoid.min'

/**
 * The maximum value of `holdfast.autoid.min`. Generated keys never get this large, and skipping further ahead would exhaust
 * the safe integer range.
 */
export const AUTO_ID_MIN_LIMIT = 2 ** 48

/** Marks an upsert whose keys come from `reserveIds`, and so cannot be generated again. */
export const RESERVED_KEYS_HEADER = 'holdfast-reserved-keys'

/** The keys per lookup of generated keys. More Int64 keys than this are looked up as a range. */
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
    throw new MilvusError(
      'parameterInvalid',
      `${AUTO_ID_MIN_PROPERTY} must be an integer from 0 to ${AUTO_ID_MIN_LIMIT}, not '${text}'`,
    )
}

/**
 * The first of `count` consecutive keys that no row has. `drafts` are those of all shards. They are read only if a client has
 * chosen a key in the collection, or to check `preferred`.
 */
export async function allocateRowIds(
  drafts: readonly ShardDraft[],
  count: number,
  preferred?: number,
): Promise<number> {
  const { call, collection } = drafts[0] as ShardDraft
  if (preferred !== undefined && !(await isAnyInUse(drafts, preferred, count))) return preferred
  let floor = floorOf(await withKeyFloor(drafts))
  // The step doubles, so that a long run of chosen keys takes few lookups.
  for (let step = count; ; step *= 2) {
    const first = await call.catalog.allocateIds(count, floor)
    // Do not write if the client has disconnected, because it is about to retry through another node.
    call.signal?.throwIfAborted()
    if (!constraintsOf(collection).hasGivenKeys || !(await isAnyInUse(drafts, first, count))) return first
    floor = Math.min(first + step, AUTO_ID_MIN_LIMIT)
  }
}

/** As `allocateRowIds`, for keys that no single draft writes. A key that a client chooses after the lookup is not noticed. */
export function reserveIds(
  call: Call,
  collection: Collection,
  count: number,
  preferred?: number,
): Promise<number> {
  const drafts = shardNumbers(collection).map((number) => new ShardDraft(call, collection, number, false))
  return allocateRowIds(drafts, count, preferred)
}

/** Records in the catalog that a client is about to write a key that could also be generated. */
export async function declareGivenKeys(
  call: Call,
  collection: Collection,
  { givenKeys }: Mutation,
): Promise<void> {
  if (givenKeys === undefined || !primaryKeyOf(collection.schema).isAutoId) return
  if (call.metadata(RESERVED_KEYS_HEADER) !== undefined) return
  if (constraintsOf(collection).hasGivenKeys || call.clusterVersion() < FEATURE_VERSIONS.transactions) return
  // The keys that an import copies from Milvus are beyond the range of generated keys.
  if (scalarsOf(givenKeys).some((key) => Number.isSafeInteger(Number(key))))
    await changeOnce(call, collection, async (current) =>
      constraintsOf(current).hasGivenKeys ? current : constrain(call, current, { kind: 'givenKeys' }),
    )
}

export function generatedKeys(schema: Schema, first: number, count: number): Rows {
  return rowsOfKeys(
    schema,
    Array.from({ length: count }, (_, row) => first + row),
  )
}

function floorOf({ properties, minRowId = 0, constraints }: Collection): number {
  const wanted = Number(properties[AUTO_ID_MIN_PROPERTY] ?? 0)
  return Math.max(
    Number.isInteger(wanted) && wanted <= AUTO_ID_MIN_LIMIT ? wanted : 0,
    minRowId,
    constraints?.keyFloor ?? 0,
  )
}

async function isAnyInUse(drafts: readonly ShardDraft[], first: number, count: number): Promise<boolean> {
  const { schema, loaded } = (drafts[0] as ShardDraft).collection
  const { name, type } = primaryKeyOf(schema)
  const isRange = count > LISTED_KEYS_MAX
  if (isRange && type !== DataType.int64)
    return (
      (await isAnyInUse(drafts, first, LISTED_KEYS_MAX)) ||
      isAnyInUse(drafts, first + LISTED_KEYS_MAX, count - LISTED_KEYS_MAX)
    )
  const expression = isRange ? `${name} >= ${first} and ${name} < ${first + count}` : `${name} in {keys}`
  const values = new Map(isRange ? [] : [['keys', keysOf(schema, generatedKeys(schema, first, count))]])
  const choice = { expression, values, partitions: null }
  const request = {
    kind: 'query',
    choice,
    fields: [],
    limit: 1,
    ...(loaded === null && { isStored: true as const }),
  } as const
  return (await Promise.all(drafts.map((draft) => draft.read(request)))).some((rows) => rows.count > 0)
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
