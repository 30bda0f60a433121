/**
 * `cluster-key.json` in the data directory: a node's copy of the cluster key (docs/internals/formats/identity.md#cluster-key). The
 * node needs the key before it has opened its replicas, and after it has lost them.
 *
 * Failure model: a node without a valid copy proves its password instead, and receives the key again.
 */

import { FORMAT_VERSIONS } from '../../../base/format-versions.ts'
import { isString, objectWith } from '../../../base/json/json-shape.ts'
import type { Disk } from '../../../env/disk.ts'
import type { ClusterKey } from '../../../state/machines/cluster-key-machine.ts'
import { readAdvice, writeAdvice } from '../../../storage/advice-file.ts'

export const CLUSTER_KEY_FILE = 'cluster-key.json'

const FILE_SHAPE = objectWith({
  format: (value) => value === FORMAT_VERSIONS.clusterKey,
  clusterId: isString,
  key: (value) => typeof value === 'string' && /^[0-9a-f]{64}$/.test(value),
})

export async function readClusterKey(disk: Disk): Promise<ClusterKey | null> {
  const found = await readAdvice(disk, CLUSTER_KEY_FILE)
  if (!FILE_SHAPE(found)) return null
  const { clusterId, key } = found as ClusterKey
  return { clusterId, key }
}

export function writeClusterKey(disk: Disk, { clusterId, key }: ClusterKey): Promise<void> {
  return writeAdvice(disk, CLUSTER_KEY_FILE, { format: FORMAT_VERSIONS.clusterKey, clusterId, key })
}
