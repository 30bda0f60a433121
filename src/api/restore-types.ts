/** The source and the options of `db.snapshots.restore()`. Part of the public API. */
import type { RestoreInfo } from '../server/collections/snapshots/snapshot-info.ts'
import type { Added } from './added-members.ts'

/**
 * A snapshot of this database, a snapshot at its `url`, or one table of the backup `backup` in the store at `url`.
 * `collection` is another name for `table`: give one of them.
 */
export type RestoreFrom =
  | { readonly collection: string; readonly snapshot: string }
  | { readonly url: string }
  | { readonly url: string; readonly backup: string; readonly collection: string }
  // `Added` lets a wrapper of `restore()` that reads `from.collection` compile.
  | ({ readonly table: string; readonly snapshot: string } & Added<{ readonly collection: string }>)
  | ({ readonly url: string; readonly backup: string; readonly table: string } & Added<{
      readonly collection: string
    }>)

export type ReplaceOptions = {
  /**
   * If the target exists, switches it to the restored rows atomically. It keeps its name, aliases and grants, and its previous rows
   * become the snapshot that the job's `replacedSnapshot` names.
   */
  readonly replace?: boolean
  /** Lets `replace` also restore fields, indexes, constraints and properties that differ from the target's. */
  readonly allowSchemaChange?: boolean
}

export type RestoreOptions = ReplaceOptions & { readonly onProgress?: (job: RestoreInfo) => void }
