/** The alerts about replica recoveries that cannot finish, one for each obstacle. `holdfast doctor` uses the same texts. */
import { OUTPACED_MS, type RecoveryObstacle, STALLED_MS } from '../recovery-meter.ts'
import type { AlertRule } from './alert-rule.ts'
import { showLimit } from './alert-thresholds.ts'

type RecoveryAlert = Pick<AlertRule, 'name' | 'meaning' | 'action'> & {
  /** Completes the sentence "A replica cannot recover, because …". */
  readonly cause: string
}

export const RECOVERY_ALERTS: Readonly<Record<RecoveryObstacle, RecoveryAlert>> = {
  'disk-full': {
    name: 'HoldfastRecoveryDiskFull',
    cause: 'its disk is full',
    meaning:
      'A copy is stored beside the old state of the replica. The recovery continues once the data fits.',
    action: "Free space on the replica's node, enlarge its disk, or replace it with an empty node.",
  },
  'history-lost': {
    name: 'HoldfastRecoveryHistoryLost',
    cause: 'the log history could not hold the writes during its copy',
    meaning: 'The copy was obsolete on arrival, so it is repeated. The alert clears when a copy succeeds.',
    action:
      "Free disk space on the group's leader and on the replica's node, raise the limit with `holdfast cluster set-copy-rate`, or reduce the writes.",
  },
  outpaced: {
    name: 'HoldfastRecoveryOutpaced',
    cause: 'writes arrive faster than it catches up',
    meaning: `The replica makes progress, but its remainder has not shrunk for ${showLimit('duration', OUTPACED_MS)}.`,
    action:
      "Reduce the writes until it has caught up, or check the CPU, disk and network of the replica's node. The copy rate does not limit a catch-up.",
  },
  stalled: {
    name: 'HoldfastRecoveryStalled',
    cause: 'it makes no progress',
    meaning: `It has received or applied nothing for ${showLimit('duration', STALLED_MS)}. The node keeps retrying.`,
    action:
      "Check with `holdfast status` that the group has a healthy leader, then the disk of the replica's node and its connection to the leader.",
  },
}

export const RECOVERY_RULES: readonly AlertRule[] = Object.entries(RECOVERY_ALERTS).map(
  ([obstacle, { name, cause, meaning, action }]) => ({
    name,
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_recovery_blocked', where: { obstacle } },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 60_000,
    unit: 'delay',
    summary: `A replica cannot recover, because ${cause}`,
    meaning,
    action,
  }),
)
