/** The options and dependencies that a node needs for backups. */
import type { Compression } from '../../env/compression.ts'
import type { ObjectStores } from '../../env/object-store.ts'
import type { Verification } from '../../storage/backup/manifest.ts'
import type { BackupKey } from '../../storage/objects/backup-key.ts'

/** The dependencies of backups, in addition to a node's `World`. */
export type BackupWorld = { readonly stores: ObjectStores; readonly compression: Compression }

export type BackupOptions = {
  /** The destination of scheduled backups; null disables them. */
  readonly to: string | null
  readonly intervalMs: number
  readonly keepMs: number
  readonly verifies: Verification
  readonly key: BackupKey | null
}

export const NO_SCHEDULE: BackupOptions = {
  to: null,
  intervalMs: 3_600_000,
  keepMs: 7 * 86_400_000,
  verifies: 'new',
  key: null,
}
