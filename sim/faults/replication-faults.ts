/**
 * Faults that target the replicas of one group, and last until the group has reacted: leaders that succeed
 * each other before any has replicated its entries, and replicas that return after the others have compacted
 * their logs past them.
 */
import type { GroupId } from '../../src/base/ids.ts'
import type { Raft } from '../../src/raft/raft.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import type { Harm, Performers } from './harm.ts'

const NODES_MIN = 3
const DATA_SHARE = 0.8
const LEGS_MAX = 3
/** The longest wait for an election before the relay is abandoned. */
const LEG_MS_MAX = 4_000
const POLL_MS = 2
/** Less than a millisecond passes between a candidate's vote request and its first append as leader. */
const CLOSE_POLL_MS = 0.2
/** How long a replica stays isolated while waiting for the others to compact their logs. */
const BEHIND_MS_MAX = 5_000
const BEHIND_POLL_MS = 20
/** How often the sender of the resulting snapshot is partitioned, and the longest delay before that. */
const DEPOSED_SHARE = 0.5
const TRANSFER_MS_MAX = 300
/** The longest time that an engine is slow before its host is partitioned. */
const CRAWL_MS_MAX = 1_500

type Scene = { readonly harm: Harm; readonly group: GroupId }

type Silenced = {
  readonly node: SimNode
  /** The term in which the node led, or was about to. */
  readonly term: number
}

/** Only one of these faults runs at a time, because two would undo each other's partitions. */
const busy = new WeakSet<Harm>()

export const REPLICATION_FAULTS: Performers = {
  /**
   * Silences the leader, then silences its successor at the moment of its election, and reconnects the
   * previous one, which may lead again. Several logs then end in different entries of different terms, with
   * clients waiting on each, although no node has crashed.
   */
  leaderRelay: (harm) => {
    const scene = sceneOf(harm)
    const leader = scene === null ? undefined : harm.cluster.nodes.find((node) => isLeader(scene, node))
    if (scene === null || leader === undefined) return false
    busy.add(harm)
    harm.note(leader, 'is silenced, and so will be its successor')
    block(scene, leader, harm.random.chance(0.3) ? 'both' : 'out')
    passOn(
      scene,
      silenced(scene, leader),
      harm.random.between(1, LEGS_MAX),
      harm.cluster.scheduler.nowMs + LEG_MS_MAX,
    )
    return true
  },
  /**
   * Takes a leader that can send but not receive, or a follower with a slow engine, and isolates it until the
   * others have compacted their logs past its position.
   */
  leftBehind: (harm) => {
    const scene = sceneOf(harm)
    if (scene === null) return false
    const node = harm.random.pick(harm.cluster.nodes)
    const raft = raftOf(scene, node)
    if (raft === undefined) return false
    busy.add(harm)
    const untilMs = harm.cluster.scheduler.nowMs + BEHIND_MS_MAX
    if (raft.role === 'leader') {
      harm.note(node, 'hears nobody until it is left behind')
      block(scene, node, 'in')
      waitBehind(scene, node, untilMs)
      return true
    }
    harm.note(node, 'crawls and is left behind')
    node.engineDelayMsMax = harm.random.pick([100, 2_000])
    harm.whileItLasts(harm.random.next() * CRAWL_MS_MAX, () => {
      block(scene, node, 'both')
      waitBehind(scene, node, untilMs)
    })
    return true
  },
}

function sceneOf(harm: Harm): Scene | null {
  const { nodes } = harm.cluster
  if (nodes.length < NODES_MIN || busy.has(harm)) return null
  const groups = [...new Set(nodes.flatMap(({ replicas }) => replicas.map(({ group }) => group)))]
  groups.sort((left, right) => left - right)
  // Prefer a data group, which has the most to lose.
  const group = harm.random.chance(DATA_SHARE) ? groups.at(-1) : groups[0]
  return group === undefined ? null : { harm, group }
}

/** Waits until no leader's log has the next entry that this node needs. */
function waitBehind(scene: Scene, node: SimNode, untilMs: number): void {
  const { harm } = scene
  const last = raftOf(scene, node)?.lastIndex ?? Number.POSITIVE_INFINITY
  const leaders = harm.cluster.nodes.filter((other) => other !== node && isLeader(scene, other))
  const isBehind = leaders.some((leader) => (raftOf(scene, leader)?.status().firstIndex ?? 0) > last + 1)
  if (!isBehind && node.isUp && harm.cluster.scheduler.nowMs < untilMs) {
    harm.whileItLasts(BEHIND_POLL_MS, () => waitBehind(scene, node, untilMs))
    return
  }
  end(scene, node)
  // Engine calls that are already in flight keep their delay.
  node.engineDelayMsMax = 0
  if (isBehind && harm.random.chance(DEPOSED_SHARE)) deposeAmidTransfer(scene)
}

/** Partitions the leader that is sending the snapshot, so that its successor starts another transfer. */
function deposeAmidTransfer(scene: Scene): void {
  const { harm } = scene
  const electionMs = harm.cluster.nodes[0]?.electionTimeoutMs ?? 0
  busy.add(harm)
  harm.whileItLasts(harm.random.next() * TRANSFER_MS_MAX, () => {
    const leader = harm.cluster.nodes.find((node) => isLeader(scene, node))
    if (leader === undefined) {
      busy.delete(harm)
      return
    }
    harm.note(leader, 'is cut off amid the sending of a snapshot')
    block(scene, leader, 'both')
    harm.whileItLasts(4 * electionMs, () => end(scene, leader))
  })
}

/** Waits until another node is about to replace `alone` as leader or, after the last leg, until one has. */
function passOn(scene: Scene, alone: Silenced, legsLeft: number, deadlineMs: number): void {
  const { harm } = scene
  const { scheduler } = harm.cluster
  const others = harm.cluster.nodes.filter((node) => node !== alone.node)
  const hasNext = legsLeft === 0 && others.some((node) => hasCommitted(scene, node, alone.term))
  const successor = legsLeft === 0 ? undefined : others.find((node) => isAboutToLead(scene, node, alone.term))
  if (hasNext || (successor === undefined && scheduler.nowMs >= deadlineMs)) {
    end(scene, alone.node)
    return
  }
  if (successor === undefined) {
    const isClose = legsLeft > 0 && others.some((node) => isCampaigning(scene, node))
    const pauseMs = isClose ? CLOSE_POLL_MS : POLL_MS
    harm.whileItLasts(pauseMs, () => passOn(scene, alone, legsLeft, deadlineMs))
    return
  }
  harm.note(successor, 'is silenced as it begins to lead')
  unblock(scene, alone.node)
  block(scene, successor, 'out')
  passOn(scene, silenced(scene, successor), legsLeft - 1, scheduler.nowMs + LEG_MS_MAX)
}

function silenced(scene: Scene, node: SimNode): Silenced {
  return { node, term: termOf(scene, node) }
}

function hasCommitted(scene: Scene, node: SimNode, termBefore: number): boolean {
  const raft = raftOf(scene, node)
  if (raft?.role !== 'leader' || raft.term <= termBefore) return false
  return raft.termAt(raft.commit) === raft.term
}

/** A vote for the node may already be in flight, so it can win without sending anything more. */
function isAboutToLead(scene: Scene, node: SimNode, termBefore: number): boolean {
  const role = raftOf(scene, node)?.role
  const term = termOf(scene, node)
  if (role === 'leader') return term > termBefore
  const { nodes } = scene.harm.cluster
  return role === 'candidate' && nodes.some((other) => other !== node && termOf(scene, other) === term)
}

function isCampaigning(scene: Scene, node: SimNode): boolean {
  const role = raftOf(scene, node)?.role
  return role === 'preCandidate' || role === 'candidate'
}

function raftOf({ group }: Scene, node: SimNode): Raft | undefined {
  return node.replicas.find((replica) => replica.group === group)?.raft
}

function isLeader(scene: Scene, node: SimNode): boolean {
  return raftOf(scene, node)?.role === 'leader'
}

function termOf(scene: Scene, node: SimNode): number {
  return raftOf(scene, node)?.term ?? 0
}

function block({ harm }: Scene, { host }: SimNode, directions: 'both' | 'out' | 'in'): void {
  for (const other of othersOf(harm, host)) {
    if (directions !== 'in') harm.cluster.network.block(host, other)
    if (directions !== 'out') harm.cluster.network.block(other, host)
  }
}

function unblock({ harm }: Scene, { host }: SimNode): void {
  for (const other of othersOf(harm, host)) {
    harm.cluster.network.unblock(host, other)
    harm.cluster.network.unblock(other, host)
  }
}

function end(scene: Scene, node: SimNode): void {
  unblock(scene, node)
  busy.delete(scene.harm)
}

function othersOf(harm: Harm, host: string): readonly string[] {
  return harm.cluster.nodes.map((node) => node.host).filter((other) => other !== host)
}
