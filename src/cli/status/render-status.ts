/** Renders the output of `holdfast status`. Pure. */

import { CONTROL_GROUP } from '../../base/ids.ts'
import { type Cell, renderColumns } from '../../cli-support/columns.ts'
import { counted, showBytes, showUptime } from '../../cli-support/show-values.ts'
import { showAddress } from '../../runtime/options/value-kinds.ts'
import { RECOVERY_ALERTS } from '../../server/monitoring/alerts/recovery-rules.ts'
import type {
  GroupStatus,
  NodeStatus,
  NodeSummary,
  ReplicaStatus,
} from '../../server/monitoring/node-status.ts'
import type { ReplicaRecoveryStatus } from '../../server/monitoring/recovery-progress.ts'
import type { BalanceStatus, UnreachableNode } from '../../server/placement/balance/balance-status.ts'
import { renderVersionLine } from '../upgrade/version-line.ts'

export function renderStatus(status: NodeStatus): string {
  const { clusterId, nodeId, version, uptimeMs, nodes, groups, groupsElsewhere } = status
  const silent =
    groupsElsewhere.length === 0 ? '' : `groups ${groupsElsewhere.join(', ')}: no replica is responding\n`
  return (
    `cluster ${clusterId ?? '(not joined yet)'}, reported by ${nodeId} (version ${version}, up ${showUptime(uptimeMs)})\n` +
    `${renderData(status)}${renderUpgrade(status)}${renderStorage(status)}${renderScrub(status)}${renderBackup(status)}${renderCopyRate(status)}${renderKernel(status)}${renderProcedures(status)}${renderChanges(status)}\n` +
    renderAlerts(status) +
    `${renderColumns(['NODE', 'STATE', 'PEERS', 'REDIS', 'MILVUS', 'HTTP', 'PID', 'ROLES'], nodes.map(nodeRow))}\n` +
    renderColumns(
      ['GROUP', 'LEADER', 'TERM', 'COMMIT', 'KEYS', 'SLOTS', 'REPLICAS', 'LOCAL'],
      groups.map(groupRow),
    ) +
    silent +
    renderRecoveries(status.recoveries)
  )
}

/** A table after an empty line. Empty if no replica is recovering. */
export function renderRecoveries(recoveries: readonly ReplicaRecoveryStatus[]): string {
  if (recoveries.length === 0) return ''
  const headings = ['RECOVERING', 'GROUP', 'PHASE', 'FROM', 'PROGRESS', 'RATE', 'TIME LEFT']
  return `\n${renderColumns(headings, recoveries.map(recoveryRow))}`
}

function recoveryRow(recovery: ReplicaRecoveryStatus): readonly Cell[] {
  const { node, group, phase, source, doneBytes, remainingBytes, bytesPerSecond, remainingMs, obstacle } =
    recovery
  const totalBytes = doneBytes + (remainingBytes ?? 0)
  const share = `of ${showBytes(totalBytes)} (${Math.floor((100 * doneBytes) / Math.max(1, totalBytes))}%)`
  const timeLeft = remainingMs === null ? '-' : showUptime(remainingMs)
  return [
    node,
    group,
    recovery.isFileCopy === true ? `${phase} (files)` : phase,
    source ?? '-',
    remainingBytes === null ? showBytes(doneBytes) : `${showBytes(doneBytes)} ${share}`,
    bytesPerSecond === null ? '-' : `${showBytes(bytesPerSecond)}/s`,
    obstacle === null ? timeLeft : `BLOCKED: ${RECOVERY_ALERTS[obstacle].cause}`,
  ]
}

/** Empty on a single node, which copies nothing, unless an operator has set the cluster's limit. */
function renderCopyRate({ copyRate, nodes }: NodeStatus): string {
  if (nodes.length < 2 && copyRate.source === 'option') return ''
  const limit = copyRate.bytesPerSecond === null ? 'unlimited' : `${showBytes(copyRate.bytesPerSecond)}/s`
  return `copy rate: ${limit} (${copyRate.source === 'cluster' ? 'set for the cluster' : "this node's option"})\n`
}

function renderData({ groups, groupsElsewhere, collections: tables }: NodeStatus): string {
  const counts = groups.filter(({ gid }) => gid !== CONTROL_GROUP).map(({ keys }) => keys ?? Number.NaN)
  const total = counts.reduce((sum, count) => sum + count, 0)
  const keys =
    Number.isNaN(total) || groupsElsewhere.length > 0 ? 'key count unavailable' : counted(total, 'key')
  return `data: ${keys}, ${counted(tables.total, 'table')} (${tables.loaded} loaded)\n`
}

function renderKernel({ searchKernel }: NodeStatus): string {
  return `search kernel: ${searchKernel}\n`
}

function renderProcedures({ procedures }: NodeStatus): string {
  if (procedures === undefined) return ''
  const { hash, count } = procedures
  return `procedures: ${hash === null ? 'the module is not loaded' : `${count}, module hash ${hash}`}\n`
}

function renderUpgrade({ upgrade }: NodeStatus): string {
  return renderVersionLine(upgrade.clusterVersion, upgrade.supported.max, upgrade.blockers)
}

function renderStorage({ storage }: NodeStatus): string {
  const reason = storage.reason === null ? '' : ` (${storage.reason})`
  const free = `${showBytes(storage.freeBytes)} free of ${showBytes(storage.totalBytes)}`
  const history = storage.logHistoryBytes ? `, log history ${showBytes(storage.logHistoryBytes)}` : ''
  return `storage ${storage.state}${reason}: WAL ${showBytes(storage.logBytes)}${history}, ${free}\n`
}

function renderAlerts({ alerts }: NodeStatus): string {
  if (alerts.length === 0) return ''
  const rows = alerts.map(({ name, severity, since, labels, summary }) => {
    const where = Object.entries(labels).map(([label, value]) => `${label} ${value}`)
    return [severity.toUpperCase(), since, where.join(', ') || '-', name, summary]
  })
  return `${renderColumns(['ALERT', 'SINCE', 'LABELS', 'NAME', 'SUMMARY'], rows)}\n`
}

/** Empty if no backup is scheduled or has been requested. */
function renderBackup({ backup }: NodeStatus): string {
  if (backup === null) return ''
  const { running, last, failure, schedule } = backup
  if (failure !== null) return `backup FAILED (${failure.code} ${failure.message})\n`
  if (running !== null) return `backup ${running.phase}: ${running.records} records read\n`
  if (last !== null) return `backup ${last.name} in ${last.location}\n`
  return schedule === null
    ? ''
    : `backups scheduled to ${schedule.location}; none taken by this node since startup\n`
}

function renderChanges({ changes, moves, balancing, nodes }: NodeStatus): string {
  const state = nodes.length < 2 ? '' : renderBalancing(balancing, showUptime)
  const lines = state + changes.map((change) => `${change}\n`).join('')
  return moves === 0
    ? lines
    : `${lines}${counted(moves, 'slot range')} migrating; see holdfast cluster show\n`
}

function renderScrub({ storage: { scrub } }: NodeStatus): string {
  const last =
    scrub.lastPassMs === null
      ? 'no completed pass'
      : `last completed ${new Date(scrub.lastPassMs).toISOString()}`
  const now = scrub.part === null ? '' : `, scanning ${scrub.part}`
  const found = scrub.findings.map(({ part, what, fate }) => `  corruption in ${part}, ${fate}: ${what}\n`)
  const older = scrub.found - scrub.findings.length
  return `scrub: ${last}${now}; ${counted(scrub.found, 'error')} since startup\n${found.join('')}${older > 0 ? `  and ${older} earlier\n` : ''}`
}

function nodeRow({
  id,
  state,
  address,
  redis,
  milvus = null,
  http,
  pid,
  roles,
  zone,
}: NodeSummary): readonly Cell[] {
  const place = (known: NodeSummary['redis']): string => (known === null ? '-' : showAddress(known))
  return [
    id,
    state,
    showAddress(address),
    place(redis),
    place(milvus),
    place(http),
    pid ?? '-',
    `${roles.join(',')}${zone === undefined ? '' : ` (zone ${zone})`}`,
  ]
}

function groupRow({
  gid,
  leader,
  term,
  commit,
  keys,
  slots,
  buckets = [],
  replicas,
  local,
}: GroupStatus): readonly Cell[] {
  const here =
    local === null
      ? '-'
      : `${local.role}, applied ${local.applied}${local.healthy ? '' : `, UNHEALTHY: ${local.reason ?? 'no reason given'}`}`
  return [
    gid,
    leader ?? 'none',
    term,
    commit,
    keys ?? '-',
    showSlots(slots) + (buckets.length === 0 ? '' : ` (${counted(buckets.length, 'bucket')})`),
    replicas.map(showReplica).join(', '),
    here,
  ]
}

function showReplica({ nodeId, role, lag }: ReplicaStatus): string {
  const notes = [
    ...(role === 'learner' ? ['learner'] : []),
    ...(lag === null || lag === 0 ? [] : [`lag ${lag}`]),
  ]
  return notes.length === 0 ? nodeId : `${nodeId} (${notes.join(', ')})`
}

export function showSlots(slots: GroupStatus['slots']): string {
  if (slots.length === 0) return '-'
  return slots.map(([from, to]) => (from === to ? `${from}` : `${from}-${to}`)).join(',')
}

/** The balancing lines of `holdfast status`. */
function renderBalancing(
  { state, detail, mode, unreachable }: BalanceStatus,
  showTime: (durationMs: number) => string,
): string {
  const name = mode === 'repair' ? 'balancing (repair only)' : 'balancing'
  const shown = mode === 'repair' && state === 'balanced' ? 'nothing to repair' : state
  const reason = state === 'paused' ? 'resume with holdfast cluster resume-balancing' : detail
  const nodes = unreachable.map(
    (node) => `  ${node.nodeId} unreachable for ${showTime(node.forMs)}: ${forecastText(node, showTime)}\n`,
  )
  return `${name}: ${shown}${reason === null ? '' : ` (${reason})`}\n${nodes.join('')}`
}

function forecastText(
  { nodeId, replicas, rebuildInMs }: UnreachableNode,
  showTime: (durationMs: number) => string,
): string {
  if (replicas === 0)
    return `holds no replicas; if it is gone for good, run holdfast cluster remove-node ${nodeId}`
  const held = replicas === 1 ? '1 replica' : `${replicas} replicas`
  if (rebuildInMs === null) return `${held} will not be rebuilt automatically`
  if (rebuildInMs === 0) return `${held} left to rebuild`
  return `${held} will be rebuilt in ${showTime(rebuildInMs)} if there is a spare node`
}
