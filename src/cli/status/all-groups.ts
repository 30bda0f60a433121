/** A node reports only its own replicas, recoveries and Milvus address; its peers supply the rest. */

import { askStatus } from '../../cli-support/fetch-status.ts'
import type { TlsSettings } from '../../client/tls-socket.ts'
import { mergeRecoveries } from '../../server/monitoring/diagnosis/examine-recoveries.ts'
import { newestOfGroups } from '../../server/monitoring/diagnosis/newest-of-groups.ts'
import type { NodeStatus } from '../../server/monitoring/node-status.ts'

/**
 * The timeout for a peer that is asked only for its Milvus address and recoveries. It is short, so that a stalled peer does not delay the
 * status for long.
 */
const ADDRESS_TIMEOUT_MS = 1_000

/** Completes `status` from the peers that respond. */
export async function withAllGroups(status: NodeStatus, tls?: TlsSettings): Promise<NodeStatus> {
  const missing = new Set(status.groupsElsewhere)
  const timeoutMs = missing.size === 0 ? ADDRESS_TIMEOUT_MS : undefined
  const answers = await Promise.allSettled(
    status.nodes.flatMap(({ id, http }) =>
      http === null || id === status.nodeId
        ? []
        : [askStatus({ address: http, who: `node ${id}`, tls }, timeoutMs)],
    ),
  )
  const peers = answers
    .flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value.status] : []))
    .filter(({ clusterId }) => clusterId === status.clusterId)
  const reported = peers.flatMap((peer) => peer.nodes)
  const nodes = status.nodes.map((node) => ({
    ...node,
    milvus: node.milvus ?? reported.find(({ id, milvus }) => id === node.id && milvus)?.milvus ?? null,
  }))
  const peerGroups = peers.flatMap((peer) => peer.groups)
  const others = newestOfGroups(peerGroups.filter(({ gid }) => missing.has(gid)))
  const groups = [...status.groups, ...others.map((group) => ({ ...group, local: null }))]
  const silent = status.groupsElsewhere.filter((gid) => !others.some((group) => group.gid === gid))
  return {
    ...status,
    nodes,
    groups: groups.sort((left, right) => left.gid - right.gid),
    groupsElsewhere: silent,
    recoveries: mergeRecoveries([status, ...peers]),
  }
}
