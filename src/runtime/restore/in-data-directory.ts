/** Locks the data directory of a stopped node, and runs a function on it. */
import { join, resolve } from 'node:path'
import type { Logger } from '../../env/logger.ts'
import { nodeMemory } from '../../env-node/available-memory.ts'
import { createRocksEngineStore } from '../../env-node/engine/rocksdb-store.ts'
import { createNodeDisk } from '../../env-node/files/node-disk.ts'
import { realPathOf } from '../../env-node/files/real-path.ts'
import { createNodeLogger } from '../../env-node/logging/node-logger.ts'
import { createNodeClock } from '../../env-node/node-clock.ts'
import { createNodeRandom } from '../../env-node/node-random.ts'
import type { RestoreWorld } from '../../server/backup/restore/restore-node.ts'
import { acquireDataDirectory } from '../data-directory.ts'

export async function inDataDirectory<Result>(
  path: string,
  { processId, logger = warningLogger() }: { readonly processId: number; readonly logger?: Logger },
  work: (world: RestoreWorld) => Promise<Result>,
): Promise<Result> {
  const directory = realPathOf(resolve(path))
  const { lock } = await acquireDataDirectory(directory, processId)
  const disk = createNodeDisk({ directory, fence: lock.fence })
  try {
    const engines = createRocksEngineStore({
      directory: join(directory, 'engines'),
      log: logger,
      fence: lock.fence,
    })
    const memoryBytes = nodeMemory.measure().limitBytes
    return await work({
      disk,
      memoryBytes,
      engines,
      clock: createNodeClock(),
      random: createNodeRandom(),
      logger,
    })
  } finally {
    await disk.close()
    lock.release()
  }
}

function warningLogger(): Logger {
  return createNodeLogger({ level: 'warning', isPretty: process.stderr.isTTY === true })
}
