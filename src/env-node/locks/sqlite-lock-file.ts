/** Opens a SQLite database that serves only as a file lock. Throws SQLite's error if the file cannot be opened. */
import type * as Sqlite from 'node:sqlite'

/** A transaction on the result fails at once, without waiting, while another connection holds the lock. */
export function openLockFile(path: string): Sqlite.DatabaseSync {
  const { DatabaseSync } = loadSqlite()
  return new DatabaseSync(path, { timeout: 0 })
}

/**
 * Node.js 22 and early 24 print an ExperimentalWarning when they load the module, which would put plain text into a
 * JSON log. Loading is synchronous, so no other warning is suppressed.
 */
export function loadSqlite(): typeof Sqlite {
  // oxlint-disable-next-line typescript/unbound-method -- restored below, never called
  const { emitWarning } = process
  process.emitWarning = () => undefined
  try {
    return process.getBuiltinModule('node:sqlite')
  } finally {
    process.emitWarning = emitWarning
  }
}
