/** `holdfast cluster unsafe-recover`: one node of a cluster that has lost its majority for good goes on alone. */
import { existsSync } from 'node:fs'
import { storageError } from '../../base/errors.ts'
import { forceNewCluster, type Survivor } from '../../server/quorum-loss/force-new-cluster.ts'
import { renderColumns } from '../columns.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../command-context.ts'
import { reportError } from '../report-error.ts'
import { inDataDirectory } from '../start/in-data-directory.ts'

export type SurvivorFlags = { readonly dataDir: string; readonly cluster?: string }

export async function recoverAlone(flags: SurvivorFlags, context: CommandContext): Promise<number> {
  const { dataDir, cluster } = flags
  try {
    if (!existsSync(dataDir)) {
      const message = `there is no directory ${dataDir}`
      throw storageError('invalidConfiguration', {
        message,
        hint: 'Give the data directory of a node that is left.',
      })
    }
    const clusterId = await inDataDirectory(dataDir, context, (world) =>
      forceNewCluster(world, (survivor) => isMeant(survivor, flags, context)),
    )
    if (clusterId === null) {
      if (cluster === undefined) return EXIT_FAILED
      const message = `${cluster} is not the cluster of this node`
      throw storageError('requestRefused', { message, hint: 'Nothing was changed. Its id is shown above.' })
    }
    context.write(
      `the node goes on alone, as cluster ${clusterId}\n` +
        `start it with: holdfast start --data-dir ${dataDir}\n` +
        'then add others with --join, on empty data directories\n',
    )
    return EXIT_OK
  } catch (thrown) {
    reportError(context, 'the node was not recovered', thrown)
    return EXIT_FAILED
  }
}

function isMeant(survivor: Survivor, { dataDir, cluster }: SurvivorFlags, context: CommandContext): boolean {
  const { nodeId, clusterId, groups, moves } = survivor
  if (cluster === clusterId) return true
  const rows = groups.map(({ group, last, lastMs }) => [
    group,
    last.term,
    last.index,
    lastMs === null ? '-' : new Date(lastMs).toISOString(),
  ])
  context.write(
    `node ${nodeId} of cluster ${clusterId} has this:\n` +
      `${renderColumns(['GROUP', 'LAST TERM', 'LAST ENTRY', 'WRITTEN'], rows)}\n` +
      'What other nodes have acknowledged after that is lost when it goes on alone. Of several nodes that are left, take the one ' +
      'with the highest term in the groups from 1 on, and among those the last entry. None of the others may ever be started again, ' +
      'but on an empty data directory.\n' +
      (moves === 0
        ? ''
        : `${moves} ranges of slots were moving between groups: keys of theirs may be out of reach afterwards.\n`) +
      'Where a majority still runs, or can be brought back, this is wrong: nothing is lost there.\n\n' +
      `Nothing was changed. To go on alone: holdfast cluster unsafe-recover --data-dir ${dataDir} --cluster ${clusterId}\n`,
  )
  return false
}
