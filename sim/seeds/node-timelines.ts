/**
 * A bounded history of each node, printed when a seed fails: process starts and exits, roles, terms, leaders,
 * members and commits, interleaved with the node's log and the injected faults. It ends with the node's last
 * I/O calls.
 */
import type { GroupId } from '../../src/base/ids.ts'
import type { Membership } from '../../src/raft/membership.ts'
import type { Raft } from '../../src/raft/raft.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import type { SimLogLine } from '../world/logger.ts'

const EVENTS_MAX = 60
const EVENTS_SHOWN = 30

type TimelineEvent = { readonly timeMs: number; readonly text: string }

/** The last recorded state of a replica. */
type ReplicaState = Pick<Raft, 'role' | 'term' | 'leader'> & { readonly membership: Membership }

export class NodeTimelines {
  readonly #cluster: SimCluster
  readonly #events = new Map<string, TimelineEvent[]>()
  /** The start time of each node's current process, or null if it is down. */
  readonly #processes = new Map<SimNode, number | null>()
  /** The replicas of the current processes. */
  readonly #replicas = new WeakMap<Raft, ReplicaState>()

  constructor(cluster: SimCluster) {
    this.#cluster = cluster
  }

  /** Call periodically. A state that lasts less than the interval is missed. */
  observe(): void {
    for (const node of this.#cluster.nodes) {
      this.#observeProcess(node)
      for (const { group, raft } of node.replicas) this.#observeReplica(node, group, raft)
    }
  }

  format(): string {
    return this.#cluster.nodes.map((node) => this.#formatNode(node)).join('\n')
  }

  #observeProcess(node: SimNode): void {
    const startedMs = node.isUp ? node.startedMs : null
    if (this.#processes.get(node) === startedMs) return
    this.#processes.set(node, startedMs)
    this.#note(node, startedMs === null ? 'process down' : `process up since ${startedMs.toFixed(0)}`)
  }

  #observeReplica(node: SimNode, group: GroupId, raft: Raft): void {
    const { role, term, leader } = raft
    const membership = raft.membershipAt(raft.lastIndex)
    const recorded = this.#replicas.get(raft)
    const hasChanged =
      recorded === undefined ||
      recorded.role !== role ||
      recorded.term !== term ||
      recorded.leader !== leader ||
      recorded.membership !== membership
    if (!hasChanged) return
    this.#replicas.set(raft, { role, term, leader, membership })
    const { voters, votersOutgoing, learners } = membership
    const members = [voters, votersOutgoing, learners].map((ids) => ids.join()).join('/')
    const log = `commit ${raft.commit} last ${raft.lastIndex}`
    this.#note(node, `group ${group}: ${role} term ${term} leader ${leader ?? '-'} members ${members} ${log}`)
  }

  #note(node: SimNode, text: string): void {
    const events = this.#events.get(node.host) ?? []
    events.push({ timeMs: this.#cluster.scheduler.nowMs, text })
    if (events.length > EVENTS_MAX) events.shift()
    this.#events.set(node.host, events)
  }

  #formatNode(node: SimNode): string {
    const { lines } = this.#cluster.log
    const logged = lines
      .filter((line) => line.node === node.host && line.level !== 'debug')
      .slice(-EVENTS_SHOWN)
    const events = [...(this.#events.get(node.host) ?? []), ...logged.map(eventOf)]
      .sort((left, right) => left.timeMs - right.timeMs)
      .slice(-EVENTS_SHOWN)
    const { latest, pending, timers } = node.calls
    return [
      `-- ${node.host}`,
      ...events.map(({ timeMs, text }) => `${timeMs.toFixed(1).padStart(10)} ${text}`),
      `           last calls: ${latest.join(', ')}`,
      `           ${pending} calls and ${timers} timers pending`,
    ].join('\n')
  }
}

function eventOf({ timeMs, level, message, fields }: SimLogLine): TimelineEvent {
  const details = Object.entries(fields).flatMap(([name, value]) =>
    name === 'node' ? [] : [`${name}=${value instanceof Error ? value.message : JSON.stringify(value)}`],
  )
  return { timeMs, text: `${level}: ${message} ${details.join(' ')}` }
}
