/** Finds backup schedules whose interval cannot be kept. */
import { showDuration } from '../../../base/display/show-quantity.ts'
import type { NodeStatus } from '../node-status.ts'
import type { Finding } from './finding.ts'

export function examineBackups({ nodeId, backup }: NodeStatus): readonly Finding[] {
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
