/**
 * Faults that target the replicas of one group, and last until the group has reacted: a rapid succession of leaders, none of
 * which has replicated its entries, and replicas that return after the others have compacted the log entries that they need.
 */
import type { GroupId } from '../../src/base/ids.ts'
import type { Raft } from '../../src/raft/raft.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import type { FaultContext, Injectors } from './fault-context.ts'

const NODES_MIN = 3
const DATA_SHARE = 0.8
const HANDOVERS_MAX = 3
/** The longest wait for an election before the `leaderRelay` fault is abandoned. */
const HANDOVER_MS_MAX = 4_000
const POLL_MS = 2
/**
 * The poll interval during an election. Less than a millisecond passes between a candidate's vote request and its first
 * append as leader.
 */
const CLOSE_POLL_MS = 0.2
/** How long a replica stays isolated while waiting for the others to compact their logs. */
const BEHIND_MS_MAX = 5_000
const BEHIND_POLL_MS = 20
/**
 * The probability that the leader sending a snapshot to the lagging replica is partitioned, and the longest delay before
 * that partition.
 */
const DEPOSED_SHARE = 0.5
const TRANSFER_MS_MAX = 300
/** The longest time that an engine is slow before its host is partitioned. */
const THROTTLE_MS_MAX = 1_500

type GroupContext = { readonly context: FaultContext; readonly group: GroupId }

type Silenced = {
  readonly node: SimNode
  /** The term in which the node led, or was about to. */
  readonly term: number
}

/** Only one of these faults runs at a time, because two would undo each other's partitions. */
const busy = new WeakSet<FaultContext>()

export const REPLICATION_FAULTS: Injectors = {
  /**
   * Blocks the leader's outgoing messages, then blocks those of its successor at the moment of its election, and reconnects
   * the previous leader, which may lead again. Several logs then end in different entries of different terms, with clients
   * waiting on each, although no node has crashed.
   */
  leaderRelay: (context) => {
    const target = pickGroup(context)
    const leader = target === null ? undefined : context.cluster.nodes.find((node) => isLeader(target, node))
    if (target === null || leader === undefined) return false
    busy.add(context)
    context.note(leader, 'is isolated, and its successor will be too')
    block(target, leader, context.random.chance(0.3) ? 'both' : 'out')
    isolateSuccessor(
      target,
      silenced(target, leader),
      context.random.between(1, HANDOVERS_MAX),
      context.cluster.scheduler.nowMs + HANDOVER_MS_MAX,
    )
    return true
  },
  /**
   * Takes a leader that can send but not receive, or a follower with a slow engine, and isolates it until the
   * others have compacted their logs past its position.
   */
  leftBehind: (context) => {
    const target = pickGroup(context)
    if (target === null) return false
    const node = context.random.pick(context.cluster.nodes)
    const raft = raftOf(target, node)
    if (raft === undefined) return false
    busy.add(context)
    const untilMs = context.cluster.scheduler.nowMs + BEHIND_MS_MAX
    if (raft.role === 'leader') {
      context.note(node, 'receives nothing until it falls behind')
      block(target, node, 'in')
      waitBehind(target, node, untilMs)
      return true
    }
    context.note(node, 'is throttled and falls behind')
    node.engineDelayMsMax = context.random.pick([100, 2_000])
    context.undoAfter(context.random.next() * THROTTLE_MS_MAX, () => {
      block(target, node, 'both')
      waitBehind(target, node, untilMs)
    })
    return true
  },
}

function pickGroup(context: FaultContext): GroupContext | null {
  const { nodes } = context.cluster
  if (nodes.length < NODES_MIN || busy.has(context)) return null
  const groups = [...new Set(nodes.flatMap(({ replicas }) => replicas.map(({ group }) => group)))]
  groups.sort((left, right) => left - right)
  // Prefer a data group, which has the most to lose.
  const group = context.random.chance(DATA_SHARE) ? groups.at(-1) : groups[0]
  return group === undefined ? null : { context, group }
}

/** Waits until no leader's log has the next entry that this node needs. */
function waitBehind(target: GroupContext, node: SimNode, untilMs: number): void {
  const { context } = target
  const last = raftOf(target, node)?.lastIndex ?? Number.POSITIVE_INFINITY
  const leaders = context.cluster.nodes.filter((other) => other !== node && isLeader(target, other))
  const isBehind = leaders.some((leader) => (raftOf(target, leader)?.status().firstIndex ?? 0) > last + 1)
  if (!isBehind && node.isUp && context.cluster.scheduler.nowMs < untilMs) {
    context.undoAfter(BEHIND_POLL_MS, () => waitBehind(target, node, untilMs))
    return
  }
  end(target, node)
  // Engine calls that are already in flight keep their delay.
  node.engineDelayMsMax = 0
  if (isBehind && context.random.chance(DEPOSED_SHARE)) deposeDuringTransfer(target)
}

/** Partitions the leader that is sending the snapshot, so that its successor starts another transfer. */
function deposeDuringTransfer(target: GroupContext): void {
  const { context } = target
  const electionMs = context.cluster.nodes[0]?.electionTimeoutMs ?? 0
  busy.add(context)
  context.undoAfter(context.random.next() * TRANSFER_MS_MAX, () => {
    const leader = context.cluster.nodes.find((node) => isLeader(target, node))
    if (leader === undefined) {
      busy.delete(context)
      return
    }
    context.note(leader, 'is partitioned while it sends a snapshot')
    block(target, leader, 'both')
    context.undoAfter(4 * electionMs, () => end(target, leader))
  })
}

/**
 * Waits until another node is about to replace the isolated leader `alone`, and isolates that node instead. When no
 * handovers are left, waits until a new leader has committed an entry, and ends the fault.
 */
function isolateSuccessor(
  target: GroupContext,
  alone: Silenced,
  handoversLeft: number,
  deadlineMs: number,
): void {
  const { context } = target
  const { scheduler } = context.cluster
  const others = context.cluster.nodes.filter((node) => node !== alone.node)
  const hasNext = handoversLeft === 0 && others.some((node) => hasCommitted(target, node, alone.term))
  const successor =
    handoversLeft === 0 ? undefined : others.find((node) => isAboutToLead(target, node, alone.term))
  if (hasNext || (successor === undefined && scheduler.nowMs >= deadlineMs)) {
    end(target, alone.node)
    return
  }
  if (successor === undefined) {
    const isClose = handoversLeft > 0 && others.some((node) => isCampaigning(target, node))
    const pauseMs = isClose ? CLOSE_POLL_MS : POLL_MS
    context.undoAfter(pauseMs, () => isolateSuccessor(target, alone, handoversLeft, deadlineMs))
    return
  }
  context.note(successor, 'is isolated as it becomes leader')
  unblock(target, alone.node)
  block(target, successor, 'out')
  isolateSuccessor(target, silenced(target, successor), handoversLeft - 1, scheduler.nowMs + HANDOVER_MS_MAX)
}

function silenced(target: GroupContext, node: SimNode): Silenced {
  return { node, term: termOf(target, node) }
}

function hasCommitted(target: GroupContext, node: SimNode, termBefore: number): boolean {
  const raft = raftOf(target, node)
  if (raft?.role !== 'leader' || raft.term <= termBefore) return false
  return raft.termAt(raft.commit) === raft.term
}

/**
 * Whether the node leads a term after `termBefore`, or is a candidate whose term a peer has reached. That peer's vote may
 * already be in flight, so the candidate can win without sending anything more.
 */
function isAboutToLead(target: GroupContext, node: SimNode, termBefore: number): boolean {
  const role = raftOf(target, node)?.role
  const term = termOf(target, node)
  if (role === 'leader') return term > termBefore
  const { nodes } = target.context.cluster
  return role === 'candidate' && nodes.some((other) => other !== node && termOf(target, other) === term)
}

function isCampaigning(target: GroupContext, node: SimNode): boolean {
  const role = raftOf(target, node)?.role
  return role === 'preCandidate' || role === 'candidate'
}

function raftOf({ group }: GroupContext, node: SimNode): Raft | undefined {
  return node.replicas.find((replica) => replica.group === group)?.raft
}

function isLeader(target: GroupContext, node: SimNode): boolean {
  return raftOf(target, node)?.role === 'leader'
}

function termOf(target: GroupContext, node: SimNode): number {
  return raftOf(target, node)?.term ?? 0
}

function block({ context }: GroupContext, { host }: SimNode, directions: 'both' | 'out' | 'in'): void {
  for (const other of othersOf(context, host)) {
    if (directions !== 'in') context.cluster.network.block(host, other)
    if (directions !== 'out') context.cluster.network.block(other, host)
  }
}

function unblock({ context }: GroupContext, { host }: SimNode): void {
  for (const other of othersOf(context, host)) {
    context.cluster.network.unblock(host, other)
    context.cluster.network.unblock(other, host)
  }
}

function end(target: GroupContext, node: SimNode): void {
  unblock(target, node)
  busy.delete(target.context)
}

function othersOf(context: FaultContext, host: string): readonly string[] {
  return context.cluster.nodes.map((node) => node.host).filter((other) => other !== host)
}
