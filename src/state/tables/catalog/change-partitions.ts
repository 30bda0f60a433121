/** Creates, drops, loads and releases the partitions of a collection. */
import { type CollectionsChange, type Outcome, put, refuse } from './change.ts'
import {
  type Collection,
  type Collections,
  DEFAULT_PARTITION,
  type Partition,
  partitionNamed,
} from './collections.ts'

export const PARTITIONS_MAX = 1_024

type LoadChange = Extract<CollectionsChange, { readonly kind: 'load' | 'release' }>
type PartitionChange =
  LoadChange | Extract<CollectionsChange, { readonly kind: 'createPartition' | 'dropPartition' }>

export function changePartitions(
  collections: Collections,
  collection: Collection,
  change: PartitionChange,
  timeMs: number,
): Outcome {
  if (change.kind === 'createPartition')
    return createPartition(collections, collection, change.partition, timeMs)
  if (change.kind === 'dropPartition') return dropPartition(collections, collection, change.partition, timeMs)
  return changeLoaded(collections, collection, change)
}

function createPartition(
  collections: Collections,
  collection: Collection,
  name: string,
  createdMs: number,
): Outcome {
  if (partitionNamed(collection, name) !== null) return { collections }
  if (collection.hasPartitionKey)
    return refuse(
      'invalid',
      `collection ${collection.name} has a partition key, so its partitions are managed automatically`,
    )
  if (collection.partitions.length >= PARTITIONS_MAX)
    return refuse(
      'limitExceeded',
      `collection ${collection.name} has reached its limit of ${PARTITIONS_MAX} partitions`,
    )
  const { loaded, partitions } = collection
  const isFullyLoaded = loaded !== null && loaded.length === partitions.length
  const partition: Partition = { id: collections.nextId, name, createdMs }
  return put(
    { ...collections, nextId: partition.id + 1 },
    {
      ...collection,
      partitions: [...partitions, partition],
      // A fully loaded collection stays fully loaded.
      loaded: isFullyLoaded ? [...loaded, partition.id] : loaded,
      updatedMs: createdMs,
    },
  )
}

function dropPartition(
  collections: Collections,
  collection: Collection,
  name: string,
  updatedMs: number,
): Outcome {
  const known = partitionNamed(collection, name)
  if (known === null) return { collections }
  if (name === DEFAULT_PARTITION || collection.hasPartitionKey)
    return refuse('invalid', `partition ${name} cannot be dropped`)
  if (collection.loaded?.includes(known.id) === true)
    return refuse('collectionLoaded', `partition ${name} is loaded; release it first`)
  const partitions = collection.partitions.filter((partition) => partition !== known)
  return put(collections, { ...collection, partitions, hasDroppedPartitions: true, updatedMs })
}

function changeLoaded(
  collections: Collections,
  { loadsOnUse: _loadsOnUse, ...collection }: Collection,
  { kind, partitions }: LoadChange,
): Outcome {
  const unknown = partitions?.find((name) => partitionNamed(collection, name) === null)
  if (unknown !== undefined) return refuse('partitionNotFound', `partition not found[partition=${unknown}]`)
  const named = collection.partitions
    .filter(({ name }) => partitions?.includes(name) ?? true)
    .map(({ id }) => id)
  const before = collection.loaded ?? []
  if (kind === 'load') {
    const loaded = [...new Set([...before, ...named])].toSorted((left, right) => left - right)
    return put(collections, { ...collection, loaded })
  }
  const left = before.filter((id) => !named.includes(id))
  return put(collections, { ...collection, loaded: left.length === 0 ? null : left })
}
