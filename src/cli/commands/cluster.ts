/** `holdfast cluster …`: shows and changes the nodes, groups and slot assignments. */

import { type Command, InvalidArgumentError } from 'commander'
import { isNodeId } from '../../base/ids.ts'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { withDirectoryFlags, withNodeFlags } from '../../cli-support/node-flags.ts'
import { copyRateKind } from '../../runtime/options/recovery-options.ts'
import type { CanStopFlags } from '../cluster/can-stop.ts'
import type { PlacementFlags } from '../cluster/change-placement.ts'
import type { RecoverFlags } from '../cluster/recover.ts'
import type { SurvivorFlags } from '../cluster/unsafe-recover.ts'
import { durationFlag } from './duration-flag.ts'

const HOUR_MS = 3_600_000
const FORCE_HELP = 'also move pinned key slots, although calls that span groups then fail'

export function addClusterCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const cluster = program
    .command('cluster')
    .summary('manage nodes, groups and slot placement')
    .description(
      'A cluster divides its 16,384 hash slots among groups (start --groups N). Slots migrate online. ' +
        'To add a node, start it with --join.',
    )
  const add: Add = (name, description) =>
    withNodeFlags(cluster.command(name)).description(description).option('--json', 'print JSON')
  const run: Run = async (words, flags) => {
    const { changePlacement } = await import('../cluster/change-placement.ts')
    finish(await changePlacement(words, flags, context))
  }
  add('show', 'Show slot placement and migrations, or an earlier configuration.')
    .alias('query')
    .argument('[configuration]', 'configuration number')
    .action((number: string | undefined, flags: PlacementFlags) =>
      run(['SHOW', ...(number === undefined ? [] : [number])], flags),
    )
  addSlotCommands(add, run)
  add('rollback', 'Restore the slot placement of an earlier configuration.')
    .argument('<configuration>', 'configuration number, from cluster show')
    .option('--force', FORCE_HELP)
    .option('--wait', 'wait until the slots have migrated')
    .action(async (configuration: string, flags: PlacementFlags) => {
      const { rollBack } = await import('../cluster/change-placement.ts')
      finish(await rollBack(configuration, flags, context))
    })
  addMemberCommands(add, run)
  add(
    'can-stop',
    'Exit with 0 if every group keeps a quorum of caught-up voters with loaded tables without the node, else with 1.',
  )
    .argument('<node>', 'node ID')
    .option('--wait', 'wait until the node can be stopped')
    .addOption(durationFlag('--timeout', 'timeout of --wait', HOUR_MS, { minMs: 0, maxMs: 168 * HOUR_MS }))
    .action(async (node: string, flags: CanStopFlags) => {
      const { canStop } = await import('../cluster/can-stop.ts')
      finish(await canStop(node, flags, context))
    })
  add('transfer-leader', 'Transfer leadership of a group. Automatic leader balancing may move it again.')
    .argument('<group>', 'group number')
    .argument('<node>', 'ID of a node with a replica of the group')
    .action(async (group: string, node: string, flags: PlacementFlags) => {
      const { transferLeader } = await import('../cluster/change-placement.ts')
      finish(await transferLeader(group, node, flags, context))
    })
  addRecoveryCommands(cluster, add, context, finish)
}

function addRecoveryCommands(
  cluster: Command,
  add: Add,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  add(
    'recover',
    'Recover the groups that have permanently lost their quorum, while the others keep serving. Writes that only the lost ' +
      'nodes had are lost. Without --cluster, this prints the plan and changes nothing.',
  )
    .option('--lost <NODE,NODE>', 'IDs of the nodes that are gone for good', parseNodes)
    .option('--cluster <ID>', 'ID of the cluster, as confirmation')
    .option(
      '--from-backup [URL]',
      "restore groups without a survivor from the backups (default: the node's backup-to)",
    )
    .option(
      '--accept-loss <TABLE,TABLE>',
      'recover these tables although the plan refuses them, with the effects that it lists',
      (text: string, earlier: readonly string[] | undefined) => [...(earlier ?? []), ...text.split(',')],
    )
    .action(async (flags: RecoverFlags) => {
      const { recoverCluster } = await import('../cluster/recover.ts')
      finish(await recoverCluster(flags, context))
    })
  withDirectoryFlags(cluster.command('unsafe-recover'))
    .description(
      'Force a new cluster from one stopped node after permanent quorum loss. Writes that the node never received are lost. ' +
        'Without --cluster, this is a dry run.',
    )

    .option('--cluster <ID>', 'ID of the cluster to abandon, as confirmation')
    .action(async (flags: SurvivorFlags) => {
      const { unsafeRecover } = await import('../cluster/unsafe-recover.ts')
      finish(await unsafeRecover(flags, context))
    })
}

type Add = (name: string, description: string) => Command
type Run = (words: readonly string[], flags: PlacementFlags) => Promise<void>

function addSlotCommands(add: Add, run: Run): void {
  add('move', 'Migrate key slots or buckets to another group.')
    .argument('<slots>', 'a slot or a range, such as 100-199', parseSlots)
    .argument('<group>', 'group number')
    .option('--buckets', 'the range names buckets of sharded tables, from 0 to 15')
    .option('--force', FORCE_HELP)
    .option('--wait', 'wait until the slots have migrated')
    .action((slots: readonly string[], group: string, flags: PlacementFlags) =>
      run([flags.buckets === true ? 'MOVEBUCKETS' : 'MOVE', ...slots, group], flags),
    )
  add('cancel', 'Cancel a slot migration that has not completed.')
    .argument('<move>', 'move number, from cluster show')
    .action((move: string, flags: PlacementFlags) => run(['CANCEL', move], flags))
  add('rebalance', 'Distribute slots and buckets evenly among the groups, migrating as few as possible.')
    .option(
      '--buckets',
      'move only the buckets of sharded tables, and keep keys, queues and other tables together',
    )
    .option('--force', FORCE_HELP)
    .option('--wait', 'wait until the slots have migrated')
    .action((flags: PlacementFlags) =>
      run(flags.buckets === true ? ['REBALANCE', 'BUCKETS'] : ['REBALANCE'], flags),
    )
  add(
    'unpin',
    'Let the key slots move to other groups. The next library call that spans slots pins them again.',
  ).action((flags: PlacementFlags) => run(['UNPIN'], flags))
}

function addMemberCommands(add: Add, run: Run): void {
  add(
    'accept-clock',
    "Confirm that the host's clock is correct after it was set back. No data or deadline changes.",
  ).action((flags: PlacementFlags) => run(['ACCEPTCLOCK'], flags))
  add(
    'add-group',
    'Add an empty group. Run rebalance to move data to it. If that splits the key slots, multi-key commands across groups fail with CROSSSLOT.',
  )
    .alias('join')
    .option('--wait', 'wait until the group is ready')
    .action((flags: PlacementFlags) => run(['ADDGROUP'], flags))
  add('remove-group', 'Migrate all slots and buckets off a group, then remove it.')
    .alias('leave')
    .option('--force', FORCE_HELP)
    .argument('<group>', 'group number')
    .option('--wait', 'wait until the group is removed')
    .action((group: string, flags: PlacementFlags) => run(['REMOVEGROUP', group], flags))
  add(
    'pause-balancing',
    'Pause automatic replica moves, including those that replace dead nodes. Running moves finish.',
  ).action((flags: PlacementFlags) => run(['BALANCING', 'PAUSE'], flags))
  add('resume-balancing', 'Resume automatic replica moves.').action((flags: PlacementFlags) =>
    run(['BALANCING', 'RESUME'], flags),
  )
  add(
    'set-copy-rate',
    'Limit the bytes per second at which each node sends replicas, index files and backup data to other nodes, including running copies.',
  )
    .argument(
      '<rate>',
      "a size such as 50MiB, unlimited, or default for each node's copy-rate option",
      parseCopyRate,
    )
    .action((rate: string, flags: PlacementFlags) => run(['COPYRATE', rate], flags))
  add('remove-node', 'Permanently remove a running or failed node.')
    .argument('<node>', 'node ID')
    .option('--force', 'remove the node even if groups become under-replicated')
    .option('--wait', 'wait until the node is removed')
    .action((node: string, flags: PlacementFlags) => run(['REMOVENODE', node], flags))
}

function parseNodes(text: string, earlier: readonly string[] = []): readonly string[] {
  const nodes = text.split(',').map((name) => name.trim())
  if (!nodes.every(isNodeId))
    throw new InvalidArgumentError('Expected node IDs separated by commas, such as n1,n2.')
  return [...earlier, ...nodes]
}

function parseCopyRate(text: string): string {
  const rate = text.toLowerCase() === 'default' ? 'default' : copyRateKind.parse(text)
  if (rate === null) throw new InvalidArgumentError(`It must be default, ${copyRateKind.allowed}.`)
  return String(rate)
}

function parseSlots(text: string): readonly string[] {
  const [, first, last = first] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? []
  if (first === undefined || last === undefined)
    throw new InvalidArgumentError('Expected a slot or a range, such as 100-199.')
  return [first, last]
}
