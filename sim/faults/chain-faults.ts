/**
 * Changes a group's leader while its commit queue has chained commands in flight. That lasts about one quorum round, so a
 * fault at a random time would rarely hit it.
 */

import type { GroupId } from '../../src/base/ids.ts'
import type { CommitWatch } from '../cluster/commit-watch.ts'
import type { FaultContext } from './fault-context.ts'
import type { Nemesis } from './nemesis.ts'

/** The share of chained commands that trigger a fault, unless the last such fault was less than `PAUSE_MS` ago. */
const SHARE = 0.25
const PAUSE_MS = 4_000
const DELAY_MS_MAX = 0.5

export function interruptChains(nemesis: Nemesis, watch: CommitWatch): void {
  const { scheduler } = nemesis.cluster
  const random = nemesis.cluster.random.fork('chains')
  let nextMs = 0
  watch.onChained = (group) => {
    if (scheduler.nowMs < nextMs || !random.chance(SHARE)) return
    nextMs = scheduler.nowMs + PAUSE_MS
    nemesis.after(random.next() * DELAY_MS_MAX, () =>
      nemesis.injectNow('chainInterruption', (context) => deposeLeader(context, group)),
    )
  }
}

/** A leader that survives sends its commands to its successor, whose own queue may have taken their sequences by then. */
function deposeLeader(context: FaultContext, group: GroupId): boolean {
  const { cluster, random, plan } = context
  const replicas = cluster.nodes.flatMap((node) =>
    node.replicas.filter((one) => one.group === group).map(({ id, raft }) => ({ node, id, raft })),
  )
  const leader = replicas.find(({ id, raft }) => raft.leader === id)
  const others = replicas.filter((one) => one !== leader)
  if (leader === undefined || others.length === 0 || context.stateOf(leader.node).isFrozen) return false
  const { node } = leader
  const forMs = (2 + 2 * random.next()) * node.electionTimeoutMs
  if (plan.weights.has('kill') && random.chance(0.3)) context.crash(node, false, context.downMs())
  else if (random.chance(0.3)) context.freeze(node, forMs)
  else {
    context.note(node, 'cannot send to its peers', { forMs })
    for (const other of others) cluster.network.block(node.host, other.node.host)
    context.undoAfter(forMs, () => {
      for (const other of others) cluster.network.unblock(node.host, other.node.host)
    })
  }
  return true
}
