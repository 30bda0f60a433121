/**
 * Plans a delete of listed keys within one partition. A tombstone applies to the whole shard, so the keys are first looked
 * up. As in Milvus, neither the partition nor the collection has to be loaded: a loaded shard's view holds every partition,
 * and for an unloaded shard the lookup reads the shard's records.
 */

import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { Filter } from '../../../milvus/read-plans.ts'
import type { Collection } from '../../../vector/catalog/collections.ts'
import type { ShardPlan } from '../collections/collection-writer.ts'
import { type Call, partitionOf } from './call.ts'
import { readForUpdate, requireLoaded } from './read-rows.ts'

/** `filter` refers only to the primary key. */
export function keysInPartition(
  call: Call,
  collection: Collection,
  { expression, values }: Filter,
  partition: string,
): ShardPlan {
  if (call.clusterVersion() < FEATURE_VERSIONS.storedLookup) requireLoaded(collection)
  const request = {
    kind: 'query',
    choice: { expression, values: values as never, partitions: [partitionOf(collection, partition).id] },
    fields: [],
    limit: Number.MAX_SAFE_INTEGER,
    ...(collection.loaded === null && { isStored: true as const }),
  } as const
  return async (number) => ({ kind: 'delete', ...(await readForUpdate(call, collection, number, request)) })
}
