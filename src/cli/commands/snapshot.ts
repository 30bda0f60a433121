/** `holdfast snapshot`: table snapshots and restore jobs of a running cluster. */
import type { Command } from 'commander'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { withNodeFlags } from '../../cli-support/node-flags.ts'
import type { SnapshotAction, SnapshotFlags } from '../snapshot/snapshot-commands.ts'

export function addSnapshotCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const snapshot = program.command('snapshot').summary('create and restore snapshots of tables')
  const add = (action: SnapshotAction, usage: string, summary: string): Command => {
    const command = snapshot
      .command(`${action} ${usage}`.trim())
      .summary(summary)
      .description(`${summary[0]?.toUpperCase()}${summary.slice(1)}.`)
    withNodeFlags(command).option('--json', 'print JSON')
    if (usage.includes('table')) command.option('--database <NAME>', 'database of the table')
    return command.action(async () => {
      const { runSnapshotCommand } = await import('../snapshot/snapshot-commands.ts')
      finish(await runSnapshotCommand(action, command.args, command.opts<SnapshotFlags>(), context))
    })
  }
  add('create', '<table> <name>', 'create a snapshot and wait for its export')
    .option('--description <TEXT>', 'description to store with the snapshot')
    .option('--no-wait', 'return as soon as the snapshot exists')
  add('list', '[table]', 'list snapshots, including those of dropped tables')
  add('describe', '<table> <name>', 'show a snapshot and its URL')
  add('drop', '<table> <name>', 'drop a snapshot')
  add('pin', '<table> <name>', 'protect a snapshot from being dropped').option(
    '--ttl <DURATION>',
    'lifetime of the pin, up to 30d (default: until it is removed)',
  )
  add('unpin', '<pin>', 'remove a pin')
  withRestoreTarget(
    add('restore', '[table] [name]', 'restore a snapshot as a new table, or in place'),
  ).option('--from <URL>', 'restore the snapshot at this URL, which may belong to another cluster')
  add('jobs', '', 'list restore jobs')
  add('wait', '<job>', 'wait for a restore job')
  add('cancel', '<job>', 'cancel a restore job and remove what it has copied')
  add('gc', '', 'delete unreferenced snapshot objects now').option(
    '--dry-run',
    'list the objects without deleting them',
  )
}

export function withRestoreTarget(command: Command): Command {
  return command
    .option('--to <NAME>', 'name of the target table (default: that of the source)')
    .option('--to-database <NAME>', 'database of the target table (default: the value of --database)')
    .option(
      '--replace',
      'switch an existing table to the restored rows, and keep its current rows as a snapshot',
    )
    .option(
      '--allow-schema-change',
      'with --replace: also restore a schema that differs from the current one',
    )
    .option('--no-wait', 'return as soon as the restore job exists')
}
