/**
 * What is wrong with a cluster, and what to do: drawn from what each of its nodes says, and from who says nothing. Pure.
 *
 * Nodes watch themselves (server/alerts); their alerts are passed on as they are. What is found here is what no node can
 * know alone: who does not answer, who does not hear whom, what all of them together do not have.
 */
import { SLOT_COUNT } from '../../base/ids.ts'
import type { GroupStatus, NodeStatus, NodeSummary } from '../../server/monitoring/node-status.ts'
import { newestOfGroups } from '../status/all-groups.ts'

export type Finding = {
  readonly severity: 'critical' | 'warning'
  /** A node, a group, or the cluster. */
  readonly about: string
  readonly what: string
  readonly action: string
}

export type Answer = {
  readonly status: NodeStatus
  /** The node's clock, and ours in the same moment, in milliseconds since 1970; to the second. */
  readonly clockMs: number
  readonly ownClockMs: number
}

/** All that the cluster says it has; `answer` is null where nobody answers, with the reason. */
export type Examined = {
  readonly node: NodeSummary
  readonly answer: Answer | null
  readonly silence: string | null
  /** Of the ports that clients and peers use, those that nobody can connect to from here. */
  readonly closedPorts: readonly string[]
}

const CLOCKS_APART_MS = 3_000
const VOTERS_WANTED = 3

export function examine(nodes: readonly Examined[]): readonly Finding[] {
  const found = [
    ...nodes.flatMap(silent),
    ...unheard(nodes),
    ...groupsOf(nodes).flatMap((group) => examineGroup(group, nodes.length)),
    ...unservedSlots(nodes),
    ...nodes.flatMap(storageOf),
    ...nodes.flatMap(alertsOf),
    ...disagreements(nodes),
  ]
  // Critical ones first, each in the order above.
  return [...found.filter(isCritical), ...found.filter((finding) => !isCritical(finding))]
}

function isCritical({ severity }: Finding): boolean {
  return severity === 'critical'
}

function silent({ node, answer, silence, closedPorts }: Examined): readonly Finding[] {
  const about = `node ${node.id}`
  if (answer === null)
    return [
      {
        severity: 'critical',
        about,
        what: `it does not answer: ${silence ?? 'no reason is known'}`,
        action:
          'If the process is gone, start it again; its log says why it ended. If it runs, this is not where it can be reached: its options host and advertise-host say what others are told. If the machine never comes back, add a node and let go of this one: holdfast cluster remove-node.',
      },
    ]
  return closedPorts.map((port) => ({
    severity: 'warning',
    about,
    what: `nobody can connect to ${port} from here`,
    action:
      'Where clients or other nodes are meant to reach it from here, look for a firewall, and at the options host and advertise-host.',
  }))
}

/** Both run, and one does not hear the other. */
function unheard(nodes: readonly Examined[]): readonly Finding[] {
  const running = new Set(nodes.filter(({ answer }) => answer !== null).map(({ node }) => node.id))
  return nodes.flatMap(({ node, answer }) =>
    (answer?.status.nodes ?? [])
      .filter(({ id, state }) => state === 'unreachable' && running.has(id))
      .map(({ id, address }) => ({
        severity: 'critical',
        about: `node ${node.id}`,
        what: `it has no connection to ${id}, and both run`,
        action: `The network between them is cut: from ${node.id}, port ${address.port} of ${address.host} must be reachable.`,
      })),
  )
}

function groupsOf(nodes: readonly Examined[]): readonly GroupStatus[] {
  return newestOfGroups(nodes.flatMap(({ answer }) => answer?.status.groups ?? []))
}

function examineGroup({ gid, leader, replicas }: GroupStatus, nodes: number): readonly Finding[] {
  const about = `group ${gid}`
  const voters = replicas.filter(({ role }) => role === 'voter').length
  const found: Finding[] = []
  if (leader === null)
    found.push({
      severity: 'critical',
      about,
      what: `it has no leader: what it holds can neither be written nor read`,
      action: `A majority of ${replicas.map(({ nodeId }) => nodeId).join(', ')} must run and reach each other.`,
    })
  if (nodes > 1 && voters < VOTERS_WANTED)
    found.push({
      severity: 'warning',
      about,
      what: `it has ${voters === 1 ? 'one replica' : `${voters} replicas`}: one failure stops it`,
      action:
        nodes < VOTERS_WANTED
          ? 'Add a node: holdfast start --join.'
          : 'Others are being filled; if this lasts, holdfast status shows who lags.',
    })
  return found
}

function unservedSlots(nodes: readonly Examined[]): readonly Finding[] {
  const groups = groupsOf(nodes)
  const isServed = new Uint8Array(SLOT_COUNT)
  for (const { slots } of groups) for (const [first, last] of slots) isServed.fill(1, first, last + 1)
  const missing = isServed.reduce((sum, served) => sum + 1 - served, 0)
  if (missing === 0 || nodes.every(({ answer }) => answer === null)) return []
  return [
    {
      severity: 'critical',
      about: 'cluster',
      what: `${missing} of ${SLOT_COUNT} slots belong to no group that any node knows`,
      action: 'The nodes that have those groups do not answer: start them.',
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
  return (answer?.status.alerts ?? []).map(({ name, severity, labels, summary, action }) => {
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
  const versions = [...new Set(answers.map(({ status }) => status.version))].sort()
  const found: Finding[] = []
  if (versions.length > 1)
    found.push({
      severity: 'warning',
      about: 'cluster',
      what: `nodes run different versions: ${versions.join(', ')}`,
      action: 'Finish the upgrade: one node after the other.',
    })
  const offsets = answers
    .map(({ id, clockMs, ownClockMs }) => ({ id, ms: clockMs - ownClockMs }))
    .sort((left, right) => left.ms - right.ms)
  const [slowest, fastest] = [offsets[0], offsets.at(-1)]
  if (slowest !== undefined && fastest !== undefined && fastest.ms - slowest.ms > CLOCKS_APART_MS)
    found.push({
      severity: 'warning',
      about: 'cluster',
      what: `the clock of ${fastest.id} is ${Math.round((fastest.ms - slowest.ms) / 1_000)} s ahead of that of ${slowest.id}`,
      action: 'Keys expire by the clocks of the majority: let NTP or chrony set all clocks.',
    })
  return found
}
