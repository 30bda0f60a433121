/** Merges the nodes' reports of replica recoveries, and finds those that cannot finish. Pure. */
import { RECOVERY_ALERTS } from '../alerts/recovery-rules.ts'
import type { NodeStatus } from '../node-status.ts'
import type { ReplicaRecoveryStatus } from '../recovery-progress.ts'
import type { Finding } from './finding.ts'

/**
 * Returns one report for each recovering replica. The replica's own report is more exact than its leader's, but only the leader
 * may know why a copy waits or repeats.
 */
export function mergeRecoveries(statuses: readonly NodeStatus[]): readonly ReplicaRecoveryStatus[] {
  const reported = (isOwn: boolean): readonly ReplicaRecoveryStatus[] =>
    statuses.flatMap(({ nodeId, recoveries }) => recoveries.filter(({ node }) => (node === nodeId) === isOwn))
  const byReplica = Map.groupBy(
    [...reported(true), ...reported(false)],
    ({ group, node }) => `${group} ${node}`,
  )
  return [...byReplica.values()]
    .map((reports) => {
      const best = reports[0] as ReplicaRecoveryStatus
      const explained = reports.find(
        ({ obstacle }) => obstacle === 'disk-full' || obstacle === 'history-lost',
      )
      return { ...best, obstacle: (explained ?? best).obstacle }
    })
    .sort((left, right) => left.group - right.group || left.node.localeCompare(right.node))
}

/** A recovery that makes progress is no finding. */
export function examineRecoveries(statuses: readonly NodeStatus[]): readonly Finding[] {
  return mergeRecoveries(statuses).flatMap(({ group, node, obstacle }) => {
    if (obstacle === null) return []
    const { name, cause, action } = RECOVERY_ALERTS[obstacle]
    const what = `the replica on ${node} cannot recover, because ${cause} (${name})`
    return { severity: 'warning', about: `group ${group}`, what, action }
  })
}
