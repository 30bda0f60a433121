/**
 * Diagnoses a cluster from the status of each node and from which nodes do not respond. Pure.
 *
 * The nodes' own alerts are passed on unchanged. The checks here find what no node knows alone, such as partitions and
 * unserved slots.
 */

import { BUCKET_COUNT } from '../../../base/buckets.ts'
import { showDuration, showSize } from '../../../base/display/show-quantity.ts'
import { SLOT_COUNT } from '../../../base/ids.ts'
import type { QueryTotals } from '../../../dashboard/state.ts'
import { CLOCK_SET_BACK } from '../../control/clock-set-back.ts'
import { SATURATION } from '../alerts/alert-rules.ts'
import { STORE_ALERTS } from '../alerts/backup-rules.ts'
import { RECOVERY_RULES } from '../alerts/recovery-rules.ts'
import type { GroupStatus, NodeStatus, NodeSummary } from '../node-status.ts'
import { examineBackups } from './examine-backups.ts'
import { examineLoad } from './examine-load.ts'
import { examinePerformance, PERFORMANCE_LIMITS, type PerformanceLimits } from './examine-performance.ts'
import { examineProcedures } from './examine-procedures.ts'
import { examineQuorum } from './examine-quorum.ts'
import { examineRecoveries } from './examine-recoveries.ts'
import { explainDisconnection } from './explain-disconnection.ts'
import type { Finding } from './finding.ts'
import { newestOfGroups } from './newest-of-groups.ts'

type Warning = { readonly what: string; readonly action: string }

export type Answer = {
  readonly status: NodeStatus
  /** The node's clock and the local clock at the same moment, in Unix milliseconds, accurate to a second. */
  readonly clockMs: number
  readonly ownClockMs: number
}

/** One per member of the cluster. If the node does not respond, `answer` is null and `silence` is the reason. */
export type Examined = {
  readonly node: NodeSummary
  readonly answer: Answer | null
  readonly silence: string | null
  /** The client and peer ports that are unreachable from this host. */
  readonly closedPorts: readonly string[]
}

const CLOCK_SKEW_MS = 3_000
const RECENT_BRANCH_MS = 86_400_000
const VOTERS_WANTED = 3
/** The alerts that a check reports in more detail: saturation with its cause, the clock with its offset, the backup store with its fault, and each recovery once. */
const EXAMINED_ALERTS: ReadonlySet<string> = new Set([
  SATURATION.alert,
  CLOCK_SET_BACK.alert,
  ...Object.values(STORE_ALERTS),
  ...RECOVERY_RULES.map(({ name }) => name),
])

/** `nodeFlags` are the flags that name the node, for the commands in the findings. */
export function examine(
  nodes: readonly Examined[],
  limits: PerformanceLimits = PERFORMANCE_LIMITS,
  queries: readonly QueryTotals[] = [],
  nodeFlags: string = '',
): readonly Finding[] {
  const dataNodes = nodes.filter(({ node }) => node.isGatewayOnly !== true).length
  const statuses = nodes.flatMap(({ answer }) => answer?.status ?? [])
  const found = [
    ...clusterIdMismatch(nodes),
    // Precedes the findings about single nodes, because replacing a node needs a quorum.
    ...examineQuorum(nodes, nodeFlags),
    ...nodes.flatMap(silent),
    ...disconnected(nodes),
    ...groupsOf(nodes).flatMap((group) => examineGroup(group, dataNodes)),
    ...unservedSlots(nodes),
    ...splitKeySlots(nodes),
    ...nodes.flatMap(storageOf),
    ...examineRecoveries(statuses),
    ...examinePerformance(statuses, limits),
    ...examineLoad(statuses, queries),
    ...statuses.flatMap(examineBackups),
    ...nodes.flatMap(branchedHistory),
    ...nodes.flatMap(clockSetBack),
    ...nodes.flatMap(alertsOf),
    ...disagreements(nodes),
    ...examineProcedures(statuses),
  ]
  // Critical findings first; otherwise in the order above.
  return [...found.filter(isCritical), ...found.filter((finding) => !isCritical(finding))]
}

function branchedHistory({ answer }: Examined): readonly Finding[] {
  const { id, isBranch, parent } = answer?.status.backup?.history ?? {}
  if (answer === null || !isBranch || !parent || answer.clockMs - parent.timeMs > RECENT_BRANCH_MS) return []
  return [
    {
      severity: 'warning',
      about: `node ${answer.status.nodeId}`,
      what: `backups left history ${parent.id}, because ${parent.reason}`,
      action: `If a restore or a promotion asks for a history, this cluster's is --cluster ${id}. Give a test copy its own backup-to.`,
    },
  ]
}

function clockSetBack({ node, answer }: Examined): readonly Finding[] {
  const seconds = Math.round((answer?.status.clockOffsetMs ?? 0) / 1_000)
  if (seconds === 0) return []
  const what = `the clock was set back by ${showDuration(seconds * 1_000)} (${CLOCK_SET_BACK.alert})`
  return [{ severity: 'warning', about: `node ${node.id}`, what, action: CLOCK_SET_BACK.action }]
}

function isCritical({ severity }: Finding): boolean {
  return severity === 'critical'
}

function clusterIdMismatch(nodes: readonly Examined[]): readonly Finding[] {
  const statuses = nodes.flatMap(({ answer }) => (answer === null ? [] : [answer.status]))
  const members = statuses.map(({ nodeId, clusterId }) => ({ clusterId, name: String(nodeId) }))
  const callers = statuses
    .flatMap(({ foreignPeers }) => foreignPeers)
    .filter(
      (peer) => !members.some(({ name, clusterId }) => name === peer.nodeId && clusterId === peer.clusterId),
    )
    .map(({ nodeId, clusterId, address }) => ({
      clusterId,
      name: `${nodeId} (${address.host}:${address.port})`,
    }))
  const clusters = Map.groupBy([...members, ...callers], ({ clusterId }) => clusterId)
  clusters.delete(null)
  if (clusters.size < 2) return []
  const sides = [...clusters].map(
    ([id, side]) => `cluster ${id} has ${[...new Set(side.map(({ name }) => name))].join(', ')}`,
  )
  return [
    {
      severity: 'critical',
      about: 'cluster',
      what: `cluster ID mismatch: ${sides.join('; ')}`,
      action:
        'These clusters hold different data. Stop the nodes of the unwanted one, move their data directories aside, and start them with --members or --join. Their writes are not merged.',
    },
  ]
}

function silent({ node, answer, silence, closedPorts }: Examined): readonly Finding[] {
  const about = `node ${node.id}`
  if (answer === null)
    return [
      {
        severity: 'critical',
        about,
        what: `unreachable: ${silence ?? 'unknown cause'}`,
        action:
          'If the process exited, check its log and restart it. If it is running, check its host and advertise-host options; if it has moved, list the new peer addresses in members on every node. If the host is permanently lost, add a node and run holdfast cluster remove-node.',
      },
    ]
  return closedPorts.map((port) => ({
    severity: 'warning',
    about,
    what: `cannot connect to ${port} from this host`,
    action:
      'If the port should be reachable from this host, check the firewall and the host and advertise-host options.',
  }))
}

/** Both nodes run, but one has no connection to the other. */
function disconnected(nodes: readonly Examined[]): readonly Finding[] {
  const statuses = nodes.flatMap(({ answer }) => answer?.status ?? [])
  return statuses.flatMap((status) =>
    status.nodes.flatMap(({ id, state }) => {
      const other = statuses.find(({ nodeId, clusterId }) => nodeId === id && clusterId === status.clusterId)
      return state === 'unreachable' && other !== undefined ? explainDisconnection(status, other) : []
    }),
  )
}

function groupsOf(nodes: readonly Examined[]): readonly GroupStatus[] {
  return newestOfGroups(nodes.flatMap(({ answer }) => answer?.status.groups ?? []))
}

function examineGroup({ gid, leader, replicas }: GroupStatus, dataNodes: number): readonly Finding[] {
  const about = `group ${gid}`
  const voters = replicas.filter(({ role }) => role === 'voter').length
  const found: Finding[] = []
  if (leader === null)
    found.push({
      severity: 'critical',
      about,
      what: 'no leader: reads and writes are unavailable',
      action: `A majority of ${replicas.map(({ nodeId }) => nodeId).join(', ')} must run and reach each other.`,
    })
  if (dataNodes > 1 && voters < VOTERS_WANTED)
    found.push({
      severity: 'warning',
      about,
      what: `only ${voters === 1 ? '1 voter' : `${voters} voters`}: cannot tolerate a node failure`,
      action:
        dataNodes < VOTERS_WANTED
          ? 'Add a data node: holdfast start --join.'
          : 'A new replica votes once it has caught up. holdfast status shows the learners of the group, and the progress of their recovery.',
    })
  return found
}

function unservedSlots(nodes: readonly Examined[]): readonly Finding[] {
  const groups = groupsOf(nodes)
  const isServed = new Uint8Array(SLOT_COUNT)
  for (const { slots } of groups) for (const [first, last] of slots) isServed.fill(1, first, last + 1)
  const missing = isServed.reduce((sum, served) => sum + 1 - served, 0)
  const buckets = new Set(groups.flatMap((group) => group.buckets ?? []))
  // The nodes answer at different times, so a moving bucket can be in no report although all groups are reachable.
  const lacksGroup = nodes.some(({ answer }) =>
    answer?.status.groupsElsewhere.some((id) => groups.every(({ gid }) => gid !== id)),
  )
  const missingBuckets = lacksGroup && groups.some((group) => group.buckets) ? BUCKET_COUNT - buckets.size : 0
  const unserved = [
    ...(missing > 0 ? [`${missing} of ${SLOT_COUNT} slots`] : []),
    ...(missingBuckets > 0 ? [`${missingBuckets} of ${BUCKET_COUNT} buckets`] : []),
  ]
  if (unserved.length === 0 || nodes.every(({ answer }) => answer === null)) return []
  return [
    {
      severity: 'critical',
      about: 'cluster',
      what: `${unserved.join(' and ')} have no reachable group`,
      action: 'Start the nodes that host the missing groups.',
    },
  ]
}

function splitKeySlots(nodes: readonly Examined[]): readonly Finding[] {
  const calls = nodes.reduce((sum, { answer }) => sum + (answer?.status.crossGroupCalls ?? 0), 0)
  const countOf = ({ slots }: GroupStatus): number =>
    slots.reduce((sum, [first, last]) => sum + last - first + 1, 0)
  const [largest] = groupsOf(nodes).toSorted((left, right) => countOf(right) - countOf(left))
  if (calls === 0 || largest === undefined) return []
  return [
    {
      severity: 'critical',
      about: 'cluster',
      what: `the key slots are split, and library calls that span groups fail (${calls} in the last ten minutes)`,
      action: `Run holdfast cluster move 0-${SLOT_COUNT - 1} ${largest.gid} --wait. If slots are still moving, run holdfast cluster rollback with a configuration from before the split.`,
    },
  ]
}

function storageOf({ node, answer }: Examined): readonly Finding[] {
  return (answer?.status.storage.troubles ?? []).map(({ part, message, hint, healsByItself }) => ({
    severity: healsByItself ? 'warning' : 'critical',
    about: `node ${node.id}, ${part}`,
    what: message,
    action: hint,
  }))
}

function alertsOf({ node, answer }: Examined): readonly Finding[] {
  const alerts = answer?.status.alerts.filter(({ name }) => !EXAMINED_ALERTS.has(name)) ?? []
  return alerts.map(({ name, severity, labels, summary, action }) => {
    const details = Object.entries(labels).map(([label, value]) => `${label} ${value}`)
    return {
      severity: severity === 'critical' ? 'critical' : 'warning',
      about: [`node ${node.id}`, ...details].join(', '),
      what: `${summary} (${name})`,
      action,
    }
  })
}

function disagreements(nodes: readonly Examined[]): readonly Finding[] {
  const answers = nodes.flatMap(({ node, answer }) => (answer === null ? [] : [{ id: node.id, ...answer }]))
  const versions = [...new Set(answers.map(({ status }) => status.version))].sort((left, right) =>
    left.localeCompare(right, 'en', { numeric: true }),
  )
  const found: Finding[] = []
  if (versions.length > 1)
    found.push({
      severity: 'warning',
      about: 'cluster',
      what: `nodes run different versions: ${versions.join(', ')}`,
      action: 'Complete the rolling upgrade, one node at a time.',
    })
  for (const warning of upgradeWarnings(answers.map(({ status }) => status)))
    found.push({ severity: 'warning', about: 'cluster', ...warning })
  const offsets = answers
    .map(({ id, clockMs, ownClockMs }) => ({ id, ms: clockMs - ownClockMs }))
    .sort((left, right) => left.ms - right.ms)
  const [slowest, fastest] = [offsets[0], offsets.at(-1)]
  if (slowest !== undefined && fastest !== undefined && fastest.ms - slowest.ms > CLOCK_SKEW_MS)
    found.push({
      severity: 'warning',
      about: 'cluster',
      what: `the clock of ${fastest.id} is ${Math.round((fastest.ms - slowest.ms) / 1_000)} s ahead of ${slowest.id}`,
      action: 'Synchronize the clocks with NTP or chrony: key expiry follows the majority of the clocks.',
    })
  return found
}

/** Findings about an unfinished rolling upgrade. */
function upgradeWarnings(statuses: readonly NodeStatus[]): readonly Warning[] {
  const nodes = statuses.map(({ nodeId, upgrade }) => ({ nodeId, ...upgrade }))
  const version = Math.max(1, ...nodes.map(({ clusterVersion }) => clusterVersion))
  const warnings: Warning[] = []
  const blocked = nodes.find(({ supported, blockers }) => supported.max > version && blockers.length > 0)
  if (blocked !== undefined)
    warnings.push({
      what: `cluster version ${version} cannot rise to ${blocked.supported.max}: ${blocked.blockers.join(', ')}`,
      action:
        'Upgrade the older nodes, and start or remove unreachable ones. When you no longer need a rollback, run holdfast upgrade release.',
    })
  if (new Set(nodes.map(({ maxValueBytes }) => maxValueBytes)).size > 1)
    warnings.push({
      what: `value size limits differ: ${nodes.map(({ nodeId, maxValueBytes }) => `${nodeId} ${showSize(maxValueBytes)}`).join(', ')}`,
      action:
        'Whether a large write succeeds depends on the node that receives it. Set the same max-value-size on every node.',
    })
  return warnings
}
