/** `holdfast cluster …`: which nodes and groups there are, which group has which slots, and how to change it. */

import { type Command, InvalidArgumentError } from 'commander'
import type { PlacementFlags } from '../cluster/change-placement.ts'
import type { SurvivorFlags } from '../cluster/recover-alone.ts'
import type { CommandContext } from '../command-context.ts'
import { withNodeFlags } from './node-flags.ts'

export function addClusterCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const cluster = program
    .command('cluster')
    .summary('see and change nodes, groups, and which group has which keys')
    .description(
      'A cluster shares its 16,384 hash slots, and with them its keys, among groups (start --groups N). Slots move while ' +
        'clients use them. A node is added by starting it (start --join).',
    )
  const add: Add = (name, description) =>
    withNodeFlags(cluster.command(name))
      .description(description)
      .option('--json', 'the answer of the node as it is')
  const run: Run = async (words, flags) => {
    const { changePlacement } = await import('../cluster/change-placement.ts')
    finish(await changePlacement(words, flags, context))
  }
  add('show', 'Who has which slots, and what is moving; or who had them in an earlier configuration.')
    .alias('query')
    .argument('[configuration]', 'its number')
    .action((number: string | undefined, flags: PlacementFlags) =>
      run(['SHOW', ...(number === undefined ? [] : [number])], flags),
    )
  addSlotCommands(add, run)
  add('rollback', 'Lets all slots go back to the groups that had them in an earlier configuration.')
    .argument('<configuration>', 'its number, as show tells')
    .option('--wait', 'until they have gone')
    .action(async (configuration: string, flags: PlacementFlags) => {
      const { rollBack } = await import('../cluster/change-placement.ts')
      finish(await rollBack(configuration, flags, context))
    })
  addMemberCommands(add, run)
  add(
    'transfer-leader',
    'Lets another node lead a group, for the moment: leaders spread over the nodes by themselves.',
  )
    .argument('<group>', 'its number')
    .argument('<node>', 'the name of a node that has a replica of it')
    .action(async (group: string, node: string, flags: PlacementFlags) => {
      const { transferLeader } = await import('../cluster/change-placement.ts')
      finish(await transferLeader(group, node, flags, context))
    })
  cluster
    .command('unsafe-recover')
    .description(
      'Lets one node go on alone when most of a cluster is lost for good, and nothing else helps. What it never got is lost. ' +
        'Without --cluster it says what the node has, and changes nothing.',
    )
    .requiredOption('--data-dir <PATH>', 'data directory of the node, which must not be running')
    .option('--cluster <ID>', 'the id of the cluster that is given up, to say that you mean it')
    .action(async (flags: SurvivorFlags) => {
      const { recoverAlone } = await import('../cluster/recover-alone.ts')
      finish(await recoverAlone(flags, context))
    })
}

type Add = (name: string, description: string) => Command
type Run = (words: readonly string[], flags: PlacementFlags) => Promise<void>

function addSlotCommands(add: Add, run: Run): void {
  add('move', 'Lets slots go to another group.')
    .argument('<slots>', 'a slot or a range, as 100-199', parseSlots)
    .argument('<group>', 'its number')
    .option('--wait', 'until they have gone')
    .action((slots: readonly string[], group: string, flags: PlacementFlags) =>
      run(['MOVE', ...slots, group], flags),
    )
  add('cancel', 'Lets the slots of a move stay, if they have not gone yet.')
    .argument('<move>', 'its number, as show tells')
    .action((move: string, flags: PlacementFlags) => run(['CANCEL', move], flags))
  add('rebalance', 'Moves as few slots as it takes for all groups to have equally many.')
    .option('--wait', 'until they have gone')
    .action((flags: PlacementFlags) => run(['REBALANCE'], flags))
}

function addMemberCommands(add: Add, run: Run): void {
  add('add-group', 'Makes one more group. It has no slots: rebalance gives it some.')
    .alias('join')
    .option('--wait', 'until it is there')
    .action((flags: PlacementFlags) => run(['ADDGROUP'], flags))
  add('remove-group', 'Lets the slots of a group go to the others, and then ends it.')
    .alias('leave')
    .argument('<group>', 'its number')
    .option('--wait', 'until it is gone')
    .action((group: string, flags: PlacementFlags) => run(['REMOVEGROUP', group], flags))
  add(
    'remove-node',
    'Takes a node out of the cluster for good: one that works, or one that will never come back.',
  )
    .argument('<node>', 'its name')
    .option('--force', 'also where the groups then have fewer replicas than they should')
    .option('--wait', 'until nobody counts on it any more')
    .action((node: string, flags: PlacementFlags) =>
      run(['REMOVENODE', node, ...(flags.force === true ? ['FORCE'] : [])], flags),
    )
}

function parseSlots(text: string): readonly string[] {
  const [, first, last = first] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? []
  if (first === undefined || last === undefined)
    throw new InvalidArgumentError('It is neither a slot nor a range of slots, as 100-199.')
  return [first, last]
}
