/** Recognises a cluster that runs on file copies of its data directories (docs/internals/design/backups.md#histories). Pure. */

import type { RecordedDirectory } from '../../../state/machines/backup-history-machine.ts'
import type { Manifest } from './manifest.ts'

/** A member's description of its data directory. */
export type DirectoryReport = RecordedDirectory & {
  /** A digest of the host name, the advertised host and the path. */
  readonly site: string
  /** The name of the latest backup that was taken from this directory. */
  readonly lastBackup: string | null
}

/** One original among the members proves that the cluster is the original, whose other directories were moved. */
export function areCopies(
  recorded: readonly RecordedDirectory[],
  reports: readonly DirectoryReport[],
): boolean {
  const matches = reports.flatMap(
    ({ id, fileIds }) =>
      recorded.find((one) => one.id === id)?.fileIds.some((fileId) => fileIds.includes(fileId)) ?? [],
  )
  return matches.length > 0 && !matches.includes(true)
}

/** For data without a history record: whether all directories were created after the latest backup that they know of. */
export function areNewerThanBackup(
  backups: readonly Manifest[],
  reports: readonly DirectoryReport[],
): boolean {
  const latest = backups.findLast(({ name }) => reports.some(({ lastBackup }) => lastBackup === name))
  return (
    latest !== undefined &&
    reports.every(
      ({ fileIds }) => latest.madeMs < Number(/created (\d+)/.exec(fileIds.join())?.[1] ?? 0) / 1e6,
    )
  )
}

/** A member that did not report keeps its recorded directory. */
export function directoriesToRecord(
  members: readonly number[],
  recorded: readonly RecordedDirectory[],
  reports: readonly DirectoryReport[],
): readonly RecordedDirectory[] {
  const known = [...reports, ...recorded]
  return members
    .flatMap((member) => known.find(({ replica }) => replica === member) ?? [])
    .map(({ replica, id, fileIds }) => ({ replica, id, fileIds }))
}
