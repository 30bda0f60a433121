/** The rows of the option table that limit the Raft log and the recovery of replicas (docs/operations/replica-recovery.md). */

import { DEFAULT_LOG_HISTORY_BYTES } from '../../server/upkeep/space/log-history-limits.ts'
import type { CopyRate } from '../../state/cluster/catalog.ts'
import { COPY_BYTES_PER_SECOND_MIN, DEFAULT_COPY_RATE } from '../../state/cluster/copy-rate.ts'
import { sizeKind, type ValueKind } from './value-kinds.ts'

const MIB = 1_048_576
const TIB = MIB * MIB
const bytesPerSecondKind = sizeKind(COPY_BYTES_PER_SECOND_MIN, TIB)

export const copyRateKind: ValueKind<CopyRate> = {
  ...bytesPerSecondKind,
  allowed: `unlimited, or ${bytesPerSecondKind.allowed}`,
  parse: (text) => (text.toLowerCase() === 'unlimited' ? 'unlimited' : bytesPerSecondKind.parse(text)),
  show: (rate) => (rate === 'unlimited' ? rate : bytesPerSecondKind.show(rate)),
}

export const RECOVERY_OPTIONS = {
  'raft-snapshot-threshold': {
    kind: sizeKind(64 * 1_024, 1_024 * MIB),
    default: null,
    computedDefault: '3% of `max-memory`, from 8MiB to 16MiB',
    summary: 'Raft log size at which the log is compacted',
    detail:
      'The log is held in memory, so a log of small entries is compacted earlier, at one entry per KiB. A quarter of it is retained, and a follower that lags by more catches up ' +
      "from the log history on disk. The node's groups share the threshold, down to 2MiB each.",
    section: 'Limits',
  },
  'max-log-history': {
    kind: sizeKind(0, 1_024 * TIB),
    default: DEFAULT_LOG_HISTORY_BYTES,
    summary: 'Maximum disk space for compacted log entries, from which lagging replicas catch up',
    detail:
      'A running recovery may exceed it, also for ten minutes after the receiver of a copy has stopped answering. ' +
      '0 keeps only what such a recovery needs. See ' +
      '[The log history](../operations/disk-space.md#the-log-history).',
    section: 'Limits',
  },
  'copy-rate': {
    kind: copyRateKind,
    default: DEFAULT_COPY_RATE,
    summary:
      'Maximum bytes per second at which the node sends replicas, index files and backup data to other nodes',
    detail:
      '`holdfast cluster set-copy-rate` overrides it on all nodes without a restart. See ' +
      '[Limit the copy rate](../operations/replica-recovery.md#limit-the-copy-rate).',
    section: 'Limits',
  },
} as const
