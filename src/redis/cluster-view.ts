/** The view of nodes and slots that the CLUSTER commands report. */
import type { ByteString } from '../base/bytes.ts'
import { SLOT_COUNT } from '../base/ids.ts'
import type { Reply } from '../state/keys/reply.ts'

export type ClusterNode = {
  /** 40 hexadecimal digits, like a Redis node ID. */
  readonly id: string
  readonly host: string
  readonly port: number
  readonly peerPort: number
  /** Whether the local node is connected to this node. */
  readonly isConnected: boolean
}

/** The slots of one group. Any node accepts commands for these slots, but only `leader` executes them without forwarding. */
export type ClusterShard = {
  /** Inclusive ranges, in ascending order. */
  readonly slots: readonly (readonly [number, number])[]
  readonly leader: ClusterNode
  readonly replicas: readonly ClusterNode[]
  /** This node is connected to a majority of the group's replicas. */
  readonly reachesMajority: boolean
  /** The Raft term. It increases with each election, like the configuration epoch in Redis. */
  readonly term: number
  /** The commit index as far as this node knows; 0 if unknown. */
  readonly commit: number
}

export type ClusterView = {
  readonly self: string
  readonly nodes: readonly ClusterNode[]
  /** Sorted by first slot. */
  readonly shards: readonly ClusterShard[]
}

/** CLUSTER SLOTS: one row for each range, leader first. */
export function slotRows({ shards }: ClusterView): Reply {
  const rows = shards.flatMap(({ slots, leader, replicas }) =>
    slots.map(([first, last]) => ({ first, row: [first, last, ...[leader, ...replicas].map(nodeOfSlots)] })),
  )
  return rows.sort((left, right) => left.first - right.first).map(({ row }) => row)
}

function nodeOfSlots({ host, port, id }: ClusterNode): Reply {
  return [host, port, id, { kind: 'map', entries: [] }]
}

/** CLUSTER SHARDS. */
export function shardRows({ shards }: ClusterView): Reply {
  return shards.map(({ slots, leader, replicas, commit }) => ({
    kind: 'map',
    entries: [
      ['slots', slots.flat()],
      [
        'nodes',
        [leader, ...replicas].map(({ id, host, port, isConnected }, at) => ({
          kind: 'map',
          entries: [
            ['id', id],
            ['port', port],
            ['ip', host],
            ['endpoint', host],
            ['role', at === 0 ? 'master' : 'replica'],
            ['replication-offset', commit],
            ['health', isConnected ? 'online' : 'fail'],
          ],
        })),
      ],
    ],
  }))
}

/** CLUSTER NODES. With `replicasOf`, only the replicas of that node. */
export function nodeLines(view: ClusterView, replicasOf: string | null = null): readonly ByteString[] {
  const lines: ByteString[] = []
  for (const node of view.nodes) {
    const led = view.shards.filter(({ leader }) => leader.id === node.id)
    // A Redis node has at most one master, so report the first of several leaders.
    const followed = view.shards.find(({ replicas }) => replicas.some(({ id }) => id === node.id))
    const master = led.length > 0 ? null : (followed?.leader.id ?? null)
    if (replicasOf !== null && master !== replicasOf) continue
    const role = master === null ? 'master' : 'slave'
    const flags = [...(node.id === view.self ? ['myself'] : []), role, ...(node.isConnected ? [] : ['fail'])]
    const epoch = Math.max(0, ...(master === null ? led : [followed as ClusterShard]).map(({ term }) => term))
    const ranges = led
      .flatMap(({ slots }) => slots)
      .sort(([left], [right]) => left - right)
      .map(([first, last]) => (first === last ? `${first}` : `${first}-${last}`))
    const link = node.isConnected ? 'connected' : 'disconnected'
    const address = `${node.host}:${node.port}@${node.peerPort}`
    lines.push([node.id, address, flags.join(','), master ?? '-', 0, 0, epoch, link, ...ranges].join(' '))
  }
  return lines
}

/**
 * CLUSTER INFO. Reports `ok` even during an election, because commands wait for the election to end and clients would
 * otherwise discard their cluster state.
 */
export function clusterFacts({ nodes, shards, self }: ClusterView): ByteString {
  const assigned = shards.reduce((sum, shard) => sum + slotCount(shard), 0)
  const epochs = shards.map(({ term }) => term)
  const own = shards.filter(({ leader }) => leader.id === self).map(({ term }) => term)
  const facts: readonly (readonly [string, string | number])[] = [
    ['cluster_state', assigned === SLOT_COUNT ? 'ok' : 'fail'],
    ['cluster_slots_assigned', assigned],
    ['cluster_slots_ok', assigned],
    ['cluster_slots_pfail', 0],
    ['cluster_slots_fail', 0],
    ['cluster_known_nodes', nodes.length],
    ['cluster_size', new Set(shards.map(({ leader }) => leader.id)).size],
    ['cluster_current_epoch', Math.max(0, ...epochs)],
    ['cluster_my_epoch', Math.max(0, ...own)],
  ]
  return facts.map(([name, value]) => `${name}:${value}\r\n`).join('')
}

function slotCount({ slots }: ClusterShard): number {
  return slots.reduce((sum, [first, last]) => sum + last - first + 1, 0)
}
