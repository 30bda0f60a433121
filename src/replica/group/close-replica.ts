/** Flushes and closes the storage of a replica that has stopped. A failed flush loses nothing, because the WAL has the entries. */
import { toStorageError } from '../../base/errors/errors.ts'
import type { GroupId } from '../../base/ids.ts'
import type { Engine } from '../../env/engine.ts'
import type { Logger } from '../../env/logger.ts'
import type { GroupParts } from './group-parts.ts'

/** Closes the engine even if an earlier step fails. */
export async function closeReplica(
  id: GroupId,
  { store, compactor, receiver }: Pick<GroupParts<unknown, unknown>, 'store' | 'compactor' | 'receiver'>,
  engine: Engine,
  logger: Logger,
): Promise<void> {
  const isDiskFull = (error: unknown): boolean => toStorageError(error).name === 'diskFull'
  const warn = (error: unknown): void =>
    logger.warning('the disk is too full for a last flush; the next start replays the WAL', {
      group: id,
      error,
    })
  try {
    try {
      await store.stop()
    } finally {
      // A compaction may be writing the log history, which the next replica of the group must not do at the same time.
      await compactor.stop()
    }
    await receiver.stop()
  } catch (error) {
    if (isDiskFull(error)) warn(error)
    else logger.error('flushing the state failed; the next start replays the WAL', { group: id, error })
  }
  await receiver.files?.stop()
  await engine.close().catch((error: unknown) => {
    if (!isDiskFull(error)) throw error
    warn(error)
  })
}
