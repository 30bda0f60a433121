/** The plan of a recovery from quorum loss, as text. */
import { showText } from '../../base/display/show-bytes.ts'
import { CONTROL_GROUP } from '../../base/ids.ts'
import { showUptime } from '../../cli-support/show-values.ts'
import type {
  LostGroupSummary,
  RecoverySummary,
} from '../../server/placement/quorum-loss/quorum-recovery-summary.ts'
import { joinRanges } from '../../state/cluster/placement.ts'
import { showSlots } from '../status/render-status.ts'

/** `--json` lists all of them. */
const TABLES_SHOWN_MAX = 20

export function renderPlan({
  clusterId,
  nowMs,
  groups,
  droppedGroups,
  healthyGroups,
  acceptedTables,
  refusals,
}: RecoverySummary): string {
  const isNeeded = groups.length + droppedGroups.length + acceptedTables.length > 0
  const paragraphs = [
    [`cluster ${clusterId}`],
    ...groups.map((group) => describeGroup(group, nowMs)),
    droppedGroups.map((group) => `group ${group} has no slots and no quorum, and will be removed`),
    isNeeded && healthyGroups.length > 0
      ? [`groups that keep all their writes: ${healthyGroups.join(', ')}`]
      : [],
    groups.some(({ group }) => group !== CONTROL_GROUP)
      ? ['Running restore jobs and rebuilds will be cancelled.']
      : [],
    isNeeded || refusals.length > 0 ? [] : ['Every group has a quorum, so there is nothing to recover.'],
    ...acceptedTables.map(({ reason, effects }) => [
      `accepted: ${showText(reason)}`,
      `  The recovery ${effects}.`,
    ]),
    ...refusals.map(({ reason, alternative }) => [`refused: ${reason}`, `  ${alternative}`]),
  ]
  return paragraphs.map((lines) => (lines.length === 0 ? '' : `${lines.join('\n')}\n\n`)).join('')
}

function describeGroup(summary: LostGroupSummary, nowMs: number): readonly string[] {
  const { group, survivor, backup, defective, slots, buckets, tables, changedTables, rebuiltTables } = summary
  const dated = (timeMs: number): string =>
    `${new Date(timeMs).toISOString()} (${showUptime(Math.max(0, nowMs - timeMs))} ago)`
  const rows: (readonly [string, string])[] = []
  if (survivor !== null) {
    const { nodeId, last, lastWriteMs } = survivor
    rows.push(['survivor', `${nodeId}, up to entry ${last.index} of term ${last.term}`])
    rows.push(['may lose', lastWriteMs === 0 ? 'all writes' : `writes after ${dated(lastWriteMs)}`])
  } else rows.push(['survivor', 'none'])
  if (backup !== null) {
    rows.push(['restores', `backup ${backup.name}${backup.usesArchive ? ' and the log archive' : ''}`])
    rows.push([
      'loses',
      `writes after ${dated(backup.reachedMs)}; it will be that far behind the other groups`,
    ])
  }
  if (summary.damagedBackup)
    rows.push([
      'skips',
      `backup ${summary.damagedBackup.backup}, which is damaged: ${summary.damagedBackup.reason}`,
    ])
  for (const { nodeId, reason } of defective)
    rows.push([backup === null ? 'unusable' : 'deletes', `the replica on ${nodeId}: ${reason}`])
  if (group === CONTROL_GROUP)
    rows.push(['holds', 'the definitions of tables, users, snapshots and the placement'])
  if (slots.length > 0) rows.push(['slots', showSlots(slots)])
  if (buckets.length > 0)
    rows.push(['buckets', showSlots(joinRanges(buckets.map((bucket) => [bucket, bucket])))])
  const more = tables.length > TABLES_SHOWN_MAX ? ` and ${tables.length - TABLES_SHOWN_MAX} more` : ''
  if (tables.length > 0)
    rows.push(['tables', tables.slice(0, TABLES_SHOWN_MAX).map(showText).join(', ') + more])
  if (changedTables.length > 0)
    rows.push(['changed', `${changedTables.map(showText).join(', ')}: defined or altered after that time`])
  for (const database of summary.migratedDatabases.map(showText))
    rows.push([
      'migrated',
      `${database}: steps after that time count as done, but their rows in this group may be lost`,
    ])
  for (const table of rebuiltTables.map(showText))
    rows.push([
      'rebuilt',
      `${table}: may lose all of its rows in this group, if it was rebuilt after that time`,
    ])
  return [
    `group ${group}${group === CONTROL_GROUP ? ' (control)' : ''} has lost its quorum`,
    ...rows.map(([label, text]) => `  ${label.padEnd(10)}${text}`),
  ]
}
