/**
 * Simulates a correctly performed rolling upgrade, alongside the other faults. All nodes start on an earlier release. One
 * node at a time is upgraded, is rolled back, or has `hold-cluster-version` set or cleared. Every restart also draws another
 * `max-value-size`.
 *
 * Unlike in release-faults.ts, the product decides when the version rises, so no member may ever encounter a version that it
 * does not support.
 */
import { toStorageError } from '../../src/base/errors/errors.ts'
import { CLUSTER_VERSION_MAX } from '../../src/base/format-versions.ts'
import { NEWEST_RELEASE } from '../cluster/releases.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { VALUE_LIMITS } from '../workloads/keys/value-limit-client.ts'
import type { FaultContext, Injectors } from './fault-context.ts'

const HOLD_SHARE = 0.2
const ROLLBACK_SHARE = 0.2
/**
 * The probability that the last node that blocks the upgrade is only taken down for `OUTAGE_MS`, which spans several version
 * polls, and returns unchanged.
 */
const OUTAGE_SHARE = 0.6
const OUTAGE_MS = 2_000

export function startOnPreviousRelease({ cluster, random, plan }: FaultContext): void {
  for (const node of cluster.nodes) {
    node.release = plan.previousRelease
    node.changes = { ...node.changes, maxValueBytes: random.pick(VALUE_LIMITS) }
  }
}

export const ROLLING_UPGRADE: Injectors = {
  rollingUpgrade: (context) => {
    const { random, cluster } = context
    const { previousRelease } = context.plan
    const pending = cluster.nodes.filter(
      ({ release, changes }) => release === previousRelease || changes.holdClusterVersion === previousRelease,
    )
    const wantsRollback = random.chance(ROLLBACK_SHARE)
    const node = random.pick(wantsRollback || pending.length === 0 ? cluster.nodes : pending)
    if (!node.isUp) return false
    if (pending.length === 1 && pending[0] === node && random.chance(OUTAGE_SHARE)) {
      context.crash(node, false, OUTAGE_MS)
      return true
    }
    const isHeld = node.release === previousRelease && random.chance(HOLD_SHARE)
    const canRollBack = pending.some((other) => other !== node && isConfirmedMember(context, other))
    node.release = wantsRollback && canRollBack ? previousRelease : NEWEST_RELEASE
    const changes = {
      maxValueBytes: random.pick(VALUE_LIMITS),
      holdClusterVersion: isHeld ? previousRelease : null,
    }
    node.changes = { ...node.changes, ...changes }
    context.note(node, 'restarts for a rolling upgrade', { release: node.release, ...changes })
    context.crash(node, false, context.downMs())
    return true
  },
}

/** Whether an older release explains the failure. In a rolling upgrade, only a node outside the cluster can be too old. */
export function isTooOld(context: FaultContext, node: SimNode, failure: Error): boolean {
  if (!node.isOutdated) return false
  const { name, message } = toStorageError(failure)
  if (name === 'joinRefused') return message.includes('supports only cluster versions')
  const { mayBeRemoved, mayBeDisplacedUntilMs } = context.stateOf(node)
  const mayBeOutside = mayBeRemoved || mayBeDisplacedUntilMs > 0
  return name === 'newerFormat' && (mayBeOutside || !context.plan.weights.has('rollingUpgrade'))
}

export function isUpgraded({ nodes }: SimCluster): boolean {
  return nodes.every(({ running }) => (running?.status().upgrade?.clusterVersion ?? 0) >= CLUSTER_VERSION_MAX)
}

/**
 * Whether the node serves at the previous cluster version and is certainly still a member, which proves that the cluster is
 * at that version too.
 */
function isConfirmedMember(context: FaultContext, node: SimNode): boolean {
  const { mayBeRemoved, mayBeDisplacedUntilMs } = context.stateOf(node)
  return (
    node.running?.status().upgrade?.clusterVersion === context.plan.previousRelease &&
    !mayBeRemoved &&
    mayBeDisplacedUntilMs === 0
  )
}
