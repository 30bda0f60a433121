/** `holdfast cluster unsafe-recover`: forces a new cluster from one node after permanent quorum loss. */

import { storageError } from '../../base/errors/errors.ts'
import { renderColumns } from '../../cli-support/columns.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import type { DirectoryFlags } from '../../cli-support/node-flags.ts'
import { reportError } from '../../cli-support/report-error.ts'
import { findDataDirectory, repeatFlags, startAdvice } from '../../cli-support/target/settings.ts'
import { inDataDirectory } from '../../runtime/restore/in-data-directory.ts'
import { forceNewCluster, type Survivor } from '../../server/placement/quorum-loss/force-new-cluster.ts'

export type SurvivorFlags = DirectoryFlags & { readonly cluster?: string }

export async function unsafeRecover(flags: SurvivorFlags, context: CommandContext): Promise<number> {
  const { cluster } = flags
  try {
    const dataDir = await findDataDirectory(flags, context)
    const clusterId = await inDataDirectory(dataDir, context, (world) =>
      forceNewCluster(world, (survivor) => isConfirmed(survivor, flags, context)),
    )
    if (clusterId === null) {
      if (cluster === undefined) return EXIT_FAILED
      const message = `${cluster} is not the cluster of this node`
      throw storageError('requestRefused', {
        message,
        hint: 'Nothing was changed. The cluster ID is shown above.',
      })
    }
    context.write(
      `forced a new single-node cluster ${clusterId}\n` +
        startAdvice(flags, context) +
        'then add nodes with --join, on empty data directories\n',
    )
    return EXIT_OK
  } catch (thrown) {
    reportError(context, 'recovery failed', thrown)
    return EXIT_FAILED
  }
}

function isConfirmed(survivor: Survivor, flags: SurvivorFlags, context: CommandContext): boolean {
  const { nodeId, clusterId, groups, moves } = survivor
  if (flags.cluster === clusterId) return true
  const rows = groups.map(({ group, last, lastMs }) => [
    group,
    last.term,
    last.index,
    lastMs === null ? '-' : new Date(lastMs).toISOString(),
  ])
  context.write(
    `node ${nodeId} of cluster ${clusterId}:\n` +
      `${renderColumns(['GROUP', 'LAST TERM', 'LAST ENTRY', 'WRITTEN'], rows)}\n` +
      'Forcing a new cluster loses all writes acknowledged after these entries. If several nodes survive, choose the one ' +
      'with the highest term in the data groups (1 and up), then the highest last entry. Never restart the other nodes ' +
      'on their old data directories.\n' +
      (moves === 0
        ? ''
        : `Slot migrations in progress: ${moves}. Their keys may be inaccessible afterwards.\n`) +
      'Do not proceed if a quorum is running or can be restored, which loses no data.\n\n' +
      `Nothing was changed. To proceed: holdfast cluster unsafe-recover${repeatFlags(flags)} --cluster ${clusterId}\n`,
  )
  return false
}
