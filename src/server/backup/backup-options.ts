/** What a node is given so that it can make backups. */
import type { Compression } from '../../env/compression.ts'
import type { ObjectStores } from '../../env/object-store.ts'
import type { Verification } from '../../storage/backup/manifest.ts'
import type { BackupKey } from '../../storage/objects/backup-key.ts'

/** What a backup needs of the world besides what every node has. */
export type BackupWorld = { readonly stores: ObjectStores; readonly compression: Compression }

export type BackupOptions = {
  /** Where backups go unasked; null: nowhere. */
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
