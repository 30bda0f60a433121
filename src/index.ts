/**
 * {@link open} and {@link connect} return a {@link Database}, with {@link Keys}, {@link Collections}, {@link Queues},
 * {@link Snapshots} and {@link AtomicOperation | atomic commits}. `holdfast/connect` exports everything except `open`.
 *
 * Each method names its own error codes; {@link HoldfastError} lists those that all share. In the examples, `db` is a database,
 * `books` a {@link Collection}, `notes` a {@link TypedCollection}, `mail` a {@link Queue} and `job` a {@link Job}.
 *
 * @module holdfast
 */

import type { Database, OpenOptions } from './api/api.ts'
import { HoldfastError } from './api/holdfast-error.ts'
import type { AnyModule } from './api/procedure-types.ts'
import { guardExit, nativeCall } from './env-node/exit-gate.ts'
import { openDatabase } from './library/database.ts'
import { findPlatformProblem } from './runtime/platform-check.js'

// oxlint-disable-next-line oxc/no-barrel-file -- this entry is holdfast/connect plus open()
export * from './connect.ts'

// Install the exit guard on import rather than in open(), so that the main thread also protects databases that its worker threads
// open.
guardExit()

/**
 * Opens a data directory, creating it if necessary, and resolves when the database accepts requests.
 *
 * @example
 * const db = await open({ dataDir: './holdfast-data', settings: { 'max-memory': '512MiB' } })
 * @throws `dataDirectoryInUse` if another process has the directory without `shared`, or if it is open with other options;
 * `invalidConfiguration` for a bad setting; `unsupportedPlatform` if the native addons cannot run here.
 */
export async function open<Module = AnyModule>(options: OpenOptions): Promise<Database<Module>> {
  const problem = nativeCall(findPlatformProblem)
  if (problem !== null) throw new HoldfastError({ code: 'unsupportedPlatform', message: problem })
  return openDatabase(options)
}
