/** Finds a backup location that cannot be read or has lost backups, and a schedule whose interval cannot be kept. */
import { showDuration } from '../../../base/display/show-quantity.ts'
import { describeLoss, lossAction, UNREADABLE_ACTION } from '../../backup/service/backup-findings.ts'
import { STORE_ALERTS } from '../alerts/backup-rules.ts'
import type { NodeStatus } from '../node-status.ts'
import type { Finding } from './finding.ts'

export function examineBackups(status: NodeStatus): readonly Finding[] {
  return [...examineStore(status), ...examineInterval(status)]
}

function examineStore({ backup }: NodeStatus): readonly Finding[] {
  const about = `backups in ${backup?.schedule?.location}`
  const found: Finding[] = []
  if (backup?.proof && backup.proof.problem !== null) {
    const what = `the store cannot be read: ${backup.proof.problem} (${STORE_ALERTS.unreadable})`
    found.push({ severity: 'critical', about, what, action: UNREADABLE_ACTION })
  }
  if (backup?.loss) {
    const what = `${describeLoss(backup.loss)} (${STORE_ALERTS.lost})`
    found.push({ severity: 'critical', about, what, action: lossAction(backup.loss) })
  }
  return found
}

function examineInterval({ nodeId, backup }: NodeStatus): readonly Finding[] {
  const { intervalMs = 0, durationMs = 0, effectiveIntervalMs = intervalMs } = backup?.schedule ?? {}
  if (Math.max(durationMs, effectiveIntervalMs) <= intervalMs) return []
  const result =
    effectiveIntervalMs > intervalMs ? `every ${showDuration(effectiveIntervalMs)}` : 'without a pause'
  return [
    {
      severity: 'warning',
      about: `node ${nodeId}`,
      what: `backups take ${showDuration(durationMs)}, so they run ${result} instead of every ${showDuration(intervalMs)}`,
      action:
        'Set backup-interval well above that duration. Set archive-interval to protect the writes between backups.',
    },
  ]
}
