/** `holdfast status`: nodes, groups, leaders, lag, storage. */

import type { Command } from 'commander'
import { StorageError, toStorageError } from '../../base/errors.ts'
import { configurationError } from '../../runtime/options/option-problem.ts'
import type { NodeStatus } from '../../server/monitoring/node-status.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../command-context.ts'

const WATCH_INTERVAL_MS = 1_000
/** Cursor home, then clear what is below: no flicker. */
const REDRAW = '\x1b[H\x1b[J'
const DEFAULT_DIRECTORIES = ['./holdfast-data', './holdfast-demo'] as const

export type StatusFlags = {
  readonly json?: true
  readonly watch?: true
  readonly dataDir?: string
  readonly http?: string
}

export function addStatusCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  program
    .command('status')
    .summary('show nodes, groups and storage')
    .description('Asks a node for what it knows of itself and its cluster.')
    .option('--json', 'print JSON instead of tables')
    .option('--watch', 'print again every second, until Ctrl-C')
    .option(
      '--data-dir <PATH>',
      `data directory of a node, or of a demo (default: ${DEFAULT_DIRECTORIES.join(' or ')})`,
    )
    .option('--http <HOST:PORT>', 'HTTP address of a node')
    .action(async (flags: StatusFlags) => finish(await showStatus(flags, context)))
}

export async function showStatus(flags: StatusFlags, context: CommandContext): Promise<number> {
  const { renderStatus } = await import('../status/render-status.ts')
  const { withAllGroups } = await import('../status/all-groups.ts')
  const { reportError } = await import('../report-error.ts')
  const redraw = flags.watch === true && flags.json !== true ? REDRAW : ''
  for (;;) {
    const status = await firstStatus(flags).then(withAllGroups).catch(toStorageError)
    if (status instanceof StorageError) {
      context.write(redraw)
      reportError(context, "can't show the status", status)
    } else {
      const json = flags.watch === true ? JSON.stringify(status) : JSON.stringify(status, null, 2)
      context.write(flags.json === true ? `${json}\n` : redraw + renderStatus(status))
    }
    const isHopeless = status instanceof StorageError && status.name === 'invalidConfiguration'
    if (flags.watch !== true || isHopeless) return status instanceof StorageError ? EXIT_FAILED : EXIT_OK
    await new Promise((resolve) => setTimeout(resolve, WATCH_INTERVAL_MS))
  }
}

/** Of the first node that answers; throws when none does. */
export async function firstStatus(flags: Omit<StatusFlags, 'watch'>): Promise<NodeStatus> {
  const { parseAddress, addressesKind } = await import('../../runtime/options/value-kinds.ts')
  const { fetchStatus, findTargets } = await import('../status/fetch-status.ts')
  const address = flags.http === undefined ? null : parseAddress(flags.http)
  if (flags.http !== undefined && address === null) {
    const message = `option http: ${JSON.stringify(flags.http)} is not allowed`
    const allowed = `it must be one of ${addressesKind.allowed}`
    throw configurationError([{ where: '--http', message, allowed }])
  }
  const directories = flags.dataDir === undefined ? DEFAULT_DIRECTORIES : [flags.dataDir]
  const targets = address === null ? await findTargets(directories) : [{ address, who: 'the node' }]
  return fetchStatus(targets, directories)
}
