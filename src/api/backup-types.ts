/** The options and the result of `db.backup()`. Part of the public API. */

export type BackupOptions = {
  /** A directory on the node's host, or the URL of an object store. Default: the `backup-to` setting. */
  readonly to?: string
  /** Forces a full backup. By default, a backup reuses the data of earlier backups at the destination. */
  readonly full?: boolean
}

export type BackupInfo = {
  readonly name: string
  /** The destination, without credentials and parameters. */
  readonly url: string
  readonly isFull: boolean
  readonly records: number
  /** The bytes that this backup wrote. */
  readonly storedBytes: number
  /**
   * Whether all groups were captured at one consistent cut: if the backup has a write, it has every write that was acknowledged
   * before that one began.
   */
  readonly isConsistent?: boolean
  /** The backup is stored, but it has no consistent cut, or a later step such as deleting expired backups failed. */
  readonly warning: string | null
}
