/** Turns the reports of all nodes into the dashboard's view of the cluster. Pure. */

import { CONTROL_GROUP, type NodeId } from '../../../base/ids.ts'
import type { DashboardState, GroupView, NodeView, Problem } from '../../../dashboard/state.ts'
import { type Address, UNBOUND_PORT } from '../../../env/network.ts'
import type { Catalog } from '../../../state/cluster/catalog.ts'
import type { Labels } from '../../common/metrics-text.ts'
import { type Examined, examine } from '../diagnosis/examine.ts'
import { mergeRecoveries } from '../diagnosis/examine-recoveries.ts'
import { newestOfGroups } from '../diagnosis/newest-of-groups.ts'
import type { NodeStatus, NodeSummary } from '../node-status.ts'
import { allMigrations } from '../node-status.ts'
import { backupViews } from './backup-views.ts'
import type { ReportOutcome } from './node-reports.ts'

export type ClusterViews = Pick<
  DashboardState,
  | 'health'
  | 'problems'
  | 'alerts'
  | 'nodes'
  | 'groups'
  | 'moves'
  | 'balancing'
  | 'replicaMoves'
  | 'recoveries'
  | 'backups'
>

type Reports = ReadonlyMap<NodeId, ReportOutcome>

/** `own` is the status of the node that serves the page; `reports` includes it. */
export function clusterViews(own: NodeStatus, catalog: Catalog | null, reports: Reports): ClusterViews {
  const statuses = [...reports.values()].flatMap((report) =>
    typeof report === 'string' ? [] : report.status,
  )
  const groups = groupViews(statuses, catalog)
  const problems = findProblems(own, reports)
  const alerts = statuses.flatMap(({ nodeId, alerts: firing }) =>
    firing.map(({ name, severity, labels, summary, action, since }) => ({
      name,
      severity,
      about: nodeId + showLabels(labels),
      what: summary,
      action,
      since,
    })),
  )
  const migrations = statuses.flatMap(allMigrations)
  const isServing = groups.every(({ leader }) => leader !== null)
  return {
    health: !isServing ? 'unavailable' : problems.length + alerts.length > 0 ? 'degraded' : 'healthy',
    problems,
    alerts,
    nodes: own.nodes
      .toSorted((left, right) => left.id.localeCompare(right.id, 'en', { numeric: true }))
      .map((node) => nodeView(node, reports.get(node.id) ?? 'disconnected')),
    groups,
    moves: allMigrations(own).map(({ number, progress: _, ...move }) => ({
      ...move,
      id: number,
      progress: migrations.find((one) => one.number === number && one.progress !== null)?.progress ?? null,
    })),
    balancing: own.balancing,
    replicaMoves: statuses.flatMap((status) => status.replicaMoves),
    recoveries: mergeRecoveries(statuses),
    backups: backupViews(statuses, groups.find(({ id }) => id === CONTROL_GROUP)?.leader ?? null),
  }
}

/** The findings of `holdfast doctor`, without the alerts, which the page lists separately. */
function findProblems(own: NodeStatus, reports: Reports): readonly Problem[] {
  const examined = own.nodes.flatMap((node): readonly Examined[] => {
    const report = reports.get(node.id) ?? 'disconnected'
    if (report === 'unsupported') return []
    if (typeof report === 'string') {
      const silence =
        report === 'timeout' ? `${own.nodeId} got no reply in time` : `${own.nodeId} has no connection to it`
      return [{ node, answer: null, silence, closedPorts: [] }]
    }
    const answer = { status: { ...report.status, alerts: [] }, clockMs: 0, ownClockMs: 0 }
    return [{ node, answer, silence: null, closedPorts: [] }]
  })
  return examine(examined)
}

function nodeView(
  { id, state, roles, zone, isGatewayOnly, redis, http, roundTrip }: NodeSummary,
  report: ReportOutcome,
): NodeView {
  const common = {
    id,
    isGatewayOnly: isGatewayOnly === true,
    zone: zone ?? null,
    redis: show(redis),
    http: show(http),
    roundTripMs: roundTrip?.medianMs ?? null,
  }
  if (typeof report === 'string')
    return { ...common, roles, state: report === 'unsupported' ? state : 'unreachable', details: null }
  const { status, traffic, memoryBytes } = report
  const { storage, groups, version, uptimeMs } = status
  const self = status.nodes.find((node) => node.id === id)
  return {
    ...common,
    roles: self?.roles ?? roles,
    state: storage.state === 'healthy' ? (self?.state ?? state) : storage.state,
    details: {
      version,
      uptimeMs,
      connections: status.clients.connections,
      memoryBytes,
      availableBytes: storage.availableBytes,
      totalBytes: storage.totalBytes,
      syncMs: storage.syncLatency?.medianMs ?? null,
      applyLag: Math.max(0, ...groups.map(({ local }) => local?.applyLag ?? 0)),
      traffic,
    },
  }
}

/** Lists every group of the catalog, also one whose replicas are all unreachable. */
function groupViews(statuses: readonly NodeStatus[], catalog: Catalog | null): readonly GroupView[] {
  const reported = newestOfGroups(statuses.flatMap(({ groups }) => groups))
  const nameOf = (replica: number): string =>
    catalog?.nodes.find(({ replicaId }) => replicaId === replica)?.nodeId ?? `replica-${replica}`
  const founded = (catalog?.groups ?? []).filter(({ founding }) => founding === null)
  return [{ group: CONTROL_GROUP, slots: [], replicas: [] }, ...founded].map(({ group, slots, replicas }) => {
    const status = reported.find(({ gid }) => gid === group)
    const buckets = founded.find((one) => one.group === group)?.buckets
    return {
      id: group,
      slots,
      ...(buckets && { buckets }),
      leader: status?.leader ?? null,
      term: status?.term ?? null,
      commit: status?.commit ?? null,
      keys: status?.keys ?? null,
      replicas:
        status?.replicas.map(({ nodeId, role, lag }) => ({
          node: nodeId,
          isLearner: role === 'learner',
          // Show such a lag as unknown: a new leader assumes that a voter has no entries until the voter responds.
          lag: role === 'voter' && lag === status.commit ? null : lag,
        })) ?? replicas.map((replica) => ({ node: nameOf(replica), isLearner: false, lag: null })),
    }
  })
}

function showLabels(labels: Labels): string {
  const pairs = Object.entries(labels).map((pair) => pair.join(' '))
  return pairs.length === 0 ? '' : ` (${pairs.join(', ')})`
}

function show(address: Address | null): string | null {
  if (address === null || address.port === UNBOUND_PORT) return null
  return `${address.host.includes(':') ? `[${address.host}]` : address.host}:${address.port}`
}
