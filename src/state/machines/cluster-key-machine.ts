/**
 * The control group's record of the key with which members authenticate each other at cluster version 12
 * (docs/internals/formats/access.md#cluster-key). Later versions ignore the record.
 */
import type { ByteString } from '../../base/bytes.ts'
import { type Done, type MachineView, META_PARTITION, META_PREFIX, type Need } from '../../base/machine.ts'

export const CLUSTER_KEY_RECORD: ByteString = `${META_PREFIX}cluster key`

export type ClusterKey = { readonly clusterId: string; readonly key: string }

/**
 * Ignored if the cluster has a key. A restored or forced cluster has a new ID, so it replaces the key that it inherited, and the
 * members of the original cannot enter it.
 */
export type SetClusterKey = { readonly kind: 'setClusterKey' } & ClusterKey

/** The reply omits the key. Each node reads it from its own replica. */
export type ClusterKeyReply = { readonly kind: 'clusterKeySet' }

export function decodeClusterKey(record: ByteString): ClusterKey {
  return JSON.parse(record) as ClusterKey
}

export function setClusterKey(
  view: MachineView,
  { clusterId, key }: SetClusterKey,
): Done<ClusterKeyReply> | Need {
  const stored = view.get(CLUSTER_KEY_RECORD)
  if (stored === undefined) return { kind: 'need', keys: [CLUSTER_KEY_RECORD], ranges: [] }
  const isSet = stored !== null && decodeClusterKey(stored).clusterId === clusterId
  const write = {
    partition: META_PARTITION,
    key: CLUSTER_KEY_RECORD,
    value: JSON.stringify({ clusterId, key }),
  }
  return { kind: 'done', writes: isSet ? [] : [write], clearsData: false, reply: { kind: 'clusterKeySet' } }
}
