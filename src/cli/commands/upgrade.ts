/** `holdfast upgrade …`: shows, holds and releases the cluster version during a rolling upgrade. */
import type { Command } from 'commander'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { withNodeFlags } from '../../cli-support/node-flags.ts'
import type { UpgradeFlags } from '../upgrade/run-upgrade.ts'

const ACTIONS = [
  ['status', 'Show the cluster version and the versions that each node supports.'],
  ['hold', 'Keep the cluster at its current version, so that nodes can be rolled back.'],
  ['release', 'Remove the hold from every node. After the version rises, no node can be rolled back.'],
] as const

export function addUpgradeCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const upgrade = program
    .command('upgrade')
    .summary('show, hold or release the cluster version')
    .description(
      'The cluster version rises once every node runs a release that supports it, unless a node has a hold.',
    )
  for (const [action, description] of ACTIONS) {
    withNodeFlags(upgrade.command(action))
      .description(description)
      .option('--json', "print the node's reply as JSON")
      .action(async (flags: UpgradeFlags) => {
        const { runUpgrade } = await import('../upgrade/run-upgrade.ts')
        finish(await runUpgrade(action, flags, context))
      })
  }
}
