/**
 * The cluster as one Sentinel service. Every node is a sentinel, and the master is the leader of the first data group.
 * Any node accepts any command, so nodes that briefly report different masters do no harm.
 */
import type { ClusterNode, ClusterView } from './cluster-view.ts'
import type { Message } from './subscriptions.ts'

export type SentinelView = {
  readonly name: string
  readonly self: string
  readonly nodes: readonly ClusterNode[]
  readonly master: ClusterNode
  /** True if this node cannot reach a majority of any group, so clients should ask another sentinel. */
  readonly isDown: boolean
  readonly epoch: number
}

/** Null until this node knows the cluster. */
export function sentinelViewOf(cluster: ClusterView | null, name: string): SentinelView | null {
  const shards = cluster?.shards.filter(({ slots }) => slots.length > 0) ?? []
  const reachable = shards.find(({ reachesMajority }) => reachesMajority)
  const shard = reachable ?? shards[0]
  if (cluster === null || shard === undefined) return null
  return {
    name,
    self: cluster.self,
    nodes: cluster.nodes,
    master: shard.leader,
    isDown: reachable === undefined,
    epoch: shard.term,
  }
}

export function addressOf({ host, port }: ClusterNode): string {
  return `${host}:${port}`
}

/** The messages that Sentinel publishes for the difference between two views. */
export function sentinelEvents(before: SentinelView, after: SentinelView): readonly Message[] {
  const { name, master } = after
  const service = `${name} ${master.host} ${master.port}`
  const events: (readonly [channel: string, payload: string])[] = []
  if (before.isDown !== after.isDown) events.push([after.isDown ? '+sdown' : '-sdown', `master ${service}`])
  const hasSwitched = !after.isDown && (before.isDown || addressOf(before.master) !== addressOf(master))
  if (hasSwitched) {
    const { host, port } = before.master
    events.push(['+switch-master', `${name} ${host} ${port} ${master.host} ${master.port}`])
  }
  for (const node of after.nodes) {
    const old = before.nodes.find((each) => addressOf(each) === addressOf(node))
    const details = `${node.host} ${node.port} @ ${service}`
    if (old === undefined) events.push(['+sentinel', `sentinel ${node.id} ${details}`])
    if (node.id === master.id) continue
    const replica = `slave ${addressOf(node)} ${details}`
    if (old === undefined || hasSwitched) events.push(['+slave', replica])
    if (old !== undefined && old.isConnected !== node.isConnected)
      events.push([node.isConnected ? '-sdown' : '+sdown', replica])
  }
  return events.map(([channel, payload]) => ({ channel, payload, isSharded: false }))
}
