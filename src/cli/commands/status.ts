/** `holdfast status`: nodes, groups, leaders, lag, storage. */

import type { Command } from 'commander'
import { StorageError, toStorageError } from '../../base/errors/errors.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { type NodeFlags, withNodeFlags } from '../../cli-support/node-flags.ts'

const WATCH_INTERVAL_MS = 1_000
/** Moves the cursor home and clears the screen below it, which redraws without flicker. */
const REDRAW = '\x1b[H\x1b[J'

type StatusFlags = NodeFlags & { readonly json?: true; readonly watch?: true }

export function addStatusCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  withNodeFlags(program.command('status'))
    .summary('show nodes, groups and storage')
    .description('Shows the state of the cluster as one node sees it.')
    .option('--json', 'print JSON instead of tables')
    .option('--watch', 'refresh every second until Ctrl-C')

    .action(async (flags: StatusFlags) => finish(await showStatus(flags, context)))
}

export async function showStatus(flags: StatusFlags, context: CommandContext): Promise<number> {
  const { renderStatus } = await import('../status/render-status.ts')
  const { withAllGroups } = await import('../status/all-groups.ts')
  const { reportError } = await import('../../cli-support/report-error.ts')
  const { findStatus } = await import('../../cli-support/find-node.ts')
  const redraw = flags.watch === true && flags.json !== true ? REDRAW : ''
  for (;;) {
    const status = await findStatus(flags, context)
      .then((found) => withAllGroups(found.status, found.tls))
      .catch(toStorageError)
    if (status instanceof StorageError) {
      context.write(redraw)
      reportError(context, 'cannot get the status', status)
    } else {
      const json = flags.watch === true ? JSON.stringify(status) : JSON.stringify(status, null, 2)
      context.write(flags.json === true ? `${json}\n` : redraw + renderStatus(status))
    }
    const isPermanent = status instanceof StorageError && status.name === 'invalidConfiguration'
    if (flags.watch !== true || isPermanent) return status instanceof StorageError ? EXIT_FAILED : EXIT_OK
    await new Promise((resolve) => setTimeout(resolve, WATCH_INTERVAL_MS))
  }
}
