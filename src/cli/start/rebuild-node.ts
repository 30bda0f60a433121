/**
 * Quarantines the stale data of a stopped node and leaves an identity under which it rejoins its cluster
 * (docs/operations/moving-hosts.md). replace-data.ts makes the replacement crash-safe.
 */
import { resolve } from 'node:path'
import type { CommandContext } from '../../cli-support/command-context.ts'
import type { Logger } from '../../env/logger.ts'
import { randomHex } from '../../env/random.ts'
import { inDataDirectory } from '../../runtime/restore/in-data-directory.ts'
import {
  beginReplacement,
  commitReplacement,
  settleReplacement,
  writeReason,
} from '../../runtime/restore/replace-data.ts'
import { readRebuildRecord, successorOf } from '../../server/placement/discovery/rebuild-record.ts'
import { describeStale } from '../../server/placement/discovery/stale-directory.ts'
import { readIdentity, writeIdentity } from '../../storage/identity.ts'

/** False if the directory is not marked as stale, in which case nothing changes. */
export function quarantineStaleData(path: string, context: CommandContext, logger: Logger): Promise<boolean> {
  const directory = resolve(path)
  return inDataDirectory(directory, context, async ({ disk, random }) => {
    const identity = await readIdentity(disk)
    const record = identity === null ? null : await readRebuildRecord(disk, identity)
    if (identity === null || record?.directoryId !== identity.directoryId) return false
    const reason = describeStale(record)
    const staging = await beginReplacement(directory)
    await inDataDirectory(staging.copy, context, (staged) =>
      writeIdentity(staged.disk, successorOf(identity, randomHex(random, 16))),
    )
    await writeReason(staging, reason)
    await commitReplacement(directory)
    const quarantine = await settleReplacement(directory)
    logger.error(`${reason}; quarantined the data, rejoining as a new replica`, { quarantine })
    return true
  })
}
