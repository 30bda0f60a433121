/** Opens a SQLite database that serves only as a file lock. Throws SQLite's error if the file cannot be opened. */
import type * as Sqlite from 'node:sqlite'

/** A transaction on the result fails at once, without waiting, while another connection holds the lock. */
export function openLockFile(path: string): Sqlite.DatabaseSync {
  const { DatabaseSync } = process.getBuiltinModule('node:sqlite')
  return new DatabaseSync(path, { timeout: 0 })
}
