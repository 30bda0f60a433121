/** The control group's record of the backup history that the cluster writes (docs/internals/formats/backup.md#histories). */
import type { ByteString } from '../../base/bytes.ts'
import type { HistoryParent } from '../../base/history-parent.ts'
import { type Done, type MachineView, META_PARTITION, META_PREFIX, type Need } from '../../base/machine.ts'

const HISTORY_KEY: ByteString = `${META_PREFIX}backup history`

export type RecordedDirectory = {
  readonly replica: number
  readonly id: string
  readonly fileIds: readonly string[]
}

/** The backups that the cluster last saw in its scheduled location. */
export type Inventory = {
  /** A hash of the location's URL. */
  readonly location: string
  readonly history: string
  /** The names of some of the history's backups, from the oldest to the newest. */
  readonly sample: readonly string[]
  /** The backups of earlier samples that the location has lost, oldest first, and when the latest loss was found. */
  readonly loss?: { readonly backups: readonly string[]; readonly foundMs: number }
}

/** All strings are ASCII. */
export type HistoryRecord = {
  /** Rises by one with each change. */
  readonly serial: number
  /** One random token for each of the latest changes, newest first. */
  readonly tokens: readonly string[]
  /** The cluster that wrote the record. It differs from the current one after a restore. */
  readonly clusterId: string
  readonly id: string
  readonly parent: HistoryParent | null
  /** The latest attempt to recover from quorum loss that preceded this history. Absent before the first. */
  readonly recovery?: number
  /** The members' data directories. */
  readonly directories?: readonly RecordedDirectory[]
  /** Written from cluster version 13. */
  readonly inventory?: Inventory
}

export type HistoryCommand =
  | { readonly kind: 'readHistory' }
  /** A compare-and-swap: ignored unless the record has the next serial number. */
  | { readonly kind: 'changeHistory'; readonly record: HistoryRecord }

export type HistoryReply = { readonly kind: 'history'; readonly record: HistoryRecord | null }

export function isHistoryCommand(command: { readonly kind: string }): command is HistoryCommand {
  return command.kind === 'readHistory' || command.kind === 'changeHistory'
}

export function executeHistoryCommand(view: MachineView, command: HistoryCommand): Done<HistoryReply> | Need {
  const stored = view.get(HISTORY_KEY)
  if (stored === undefined) return { kind: 'need', keys: [HISTORY_KEY], ranges: [] }
  const current = stored === null ? null : (JSON.parse(stored) as HistoryRecord)
  const isNext = command.kind === 'changeHistory' && command.record.serial === (current?.serial ?? 0) + 1
  const record = isNext ? command.record : current
  const writes = isNext
    ? [{ partition: META_PARTITION, key: HISTORY_KEY, value: JSON.stringify(record) }]
    : []
  return { kind: 'done', writes, clearsData: false, reply: { kind: 'history', record } }
}
