/**
 * A transaction on sharded tables covers one value of the shard key and jobs, and nothing else. The rule ignores where the buckets are, so a
 * program that passes it on one node passes it on every cluster.
 */

import { type StorageError, storageError } from '../../base/errors/errors.ts'
import type { Collection } from './catalog/collections.ts'
import { BUCKET_JOURNAL, bucketOf, type ShardValues, shardKeyOf } from './sharding.ts'
import { showValue } from './values/bad-value.ts'

export type Access = { readonly collection: Collection; readonly shardValues: ShardValues }
type Scope = { readonly hasKeys?: boolean; readonly byBucket?: boolean }

/** Null if one transaction may make these accesses. `byBucket` accepts different values of one bucket. */
export function crossShardError(
  accesses: readonly Access[],
  { hasKeys = false, byBucket = accesses[0]?.collection.name === BUCKET_JOURNAL }: Scope = {},
): StorageError | null {
  const sharded = accesses.find(({ collection }) => shardKeyOf(collection.schema) !== null)
  if (sharded === undefined) return null
  if (hasKeys) return refusal(sharded.collection, 'cannot include keys, but it can add and complete jobs')
  let first: string | undefined
  for (const { collection, shardValues } of accesses) {
    const name = shardKeyOf(collection.schema)?.name
    if (name === undefined)
      return refusal(sharded.collection, `cannot include the unsharded table '${collection.name}'`)
    if (shardValues === null) return refusal(collection, `must give one value of '${name}' in every call`)
    for (const value of shardValues) {
      first ??= value
      if (value !== first && !(byBucket && bucketOf(value) === bucketOf(first)))
        return twoValuesError(collection.name, first, value)
    }
  }
  return null
}

export function twoValuesError(name: string, first: string, second: string): StorageError {
  return refusal(
    { name },
    `covers one value of the shard key, not both ${showValue(first)} and ${showValue(second)}`,
  )
}

function refusal({ name }: Pick<Collection, 'name'>, rule: string): StorageError {
  return storageError('crossShard', {
    message: `a transaction or commit on the sharded table '${name}' ${rule}`,
  })
}
