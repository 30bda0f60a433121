/** Words what the control leader knows to be wrong with the scheduled location, for `backup status`, `doctor` and the dashboard. */
import { isoTime } from '../../../base/display/iso-time.ts'
import type { BackupLoss } from './backup-status.ts'

export const NO_LEADER = 'the control group has no leader, so no node takes or checks backups'

export const UNREADABLE_ACTION =
  'Check that the directory or bucket of backup-to exists, and that the node can reach it with its credentials. The finding ends once the node can read it again.'

export function describeLoss({ backup, foundMs }: BackupLoss): string {
  return `earlier backups are gone from the store, including ${backup} (noticed at ${isoTime(foundMs)})`
}

export function lossAction({ backup }: BackupLoss): string {
  return `Find out what removed them, such as a lifecycle rule or an unmounted disk. Put them back, or accept the loss with \`holdfast backup delete --force ${backup} --from URL\`.`
}
