/**
 * `holdfast backup`. Creating a backup needs a running node. The other subcommands access the object store
 * directly, and work even if the cluster is lost.
 */

import { type Command, InvalidArgumentError } from 'commander'
import type {
  CreateFlags,
  DeleteFlags,
  HistoryFlags,
  PromoteFlags,
  RestoreFlags,
  StoreFlags,
} from '../../cli-support/backup/backup-flags.ts'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { type NodeFlags, withConfigFlag, withNodeFlags } from '../../cli-support/node-flags.ts'
import { withRestoreTarget } from './snapshot.ts'

const STORE =
  'a directory, file:///path, s3://bucket/prefix, azure://container/prefix?account=name or gs://bucket/prefix'

export function addBackupCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const backup = program.command('backup').summary('create, verify and restore backups')
  addNodeCommands(backup, context, finish)
  addStoreCommands(backup, context, finish)
  const restore = fromStore(
    backup,
    'restore',
    'restore a backup or a point in time',
    finish,
    async (flags) => {
      const { restoreBackup } = await import('../backup/restore-backup.ts')
      return restoreBackup(flags as RestoreFlags, context)
    },
  )
  withNodeFlags(restore)
    .description(
      'Restores into an empty data directory, or one left by an interrupted restore. holdfast start then bootstraps a ' +
        'new cluster from it, which other nodes join with empty directories.\n' +
        'With --prefix, writes the keys into a running cluster instead. With --table, restores one table into a running cluster.',
    )

    .option('--name <NAME>', 'restore this backup alone (default: the newest, and the archive after it)')
    .option(
      '--at <TIME>',
      'restore the state at this time, such as 2026-12-17T18:00:00Z; without an archive, the newest backup before it',
    )
    .option('--ignore-clock-skew', 'reach the time of --at even if that may not be a consistent cut')
    .option(
      '--allow-inconsistent',
      'restore a state even if its groups were not captured at one consistent cut',
    )
    .option('--cluster <ID>', 'cluster to restore, if several share the location')
    .option('--follow', 'keep the directory current from the archive until holdfast backup promote')
    .option('--node-id <ID>', 'ID of the new node (default: the node-id option, here or at the first start)')

    .option(
      '--prefix <TEXT>',
      'restore into a running cluster, adding this prefix to every key; if empty, restore only absent keys',
    )
    .option('--table <NAME>', 'restore this table, or DATABASE.NAME, into a running cluster')
    .option('--database <NAME>', 'database of that table in the backup')
  withRestoreTarget(restore)
  withConfigFlag(backup.command('promote').summary('finish a restore that runs with --follow'))
    .description(
      'Makes a warm standby replay the rest of the archive and finish its restore. holdfast start can then use the directory.',
    )
    .option('--data-dir <PATH>', "the standby's data directory (default: the data-dir option)")
    .option('--cluster <ID>', "history to promote, if the primary's has branched")
    .option(
      '--allow-inconsistent',
      'promote a state even if its groups were not captured at one consistent cut',
    )
    .option(
      '--from <URL>',
      'backup location of a stopped standby (default: the one it recorded, or the backup-to option)',
    )
    .option('--key-file <PATH>', 'encryption key file of a stopped standby')
    .action(async (flags: PromoteFlags) => {
      const { promoteStandby } = await import('../backup/promote-standby.ts')
      finish(await promoteStandby(flags, context))
    })
}

function addNodeCommands(backup: Command, context: CommandContext, finish: (code: number) => void): void {
  onNode(backup, 'create', 'back up the cluster')
    .option('--to <URL>', `destination: ${STORE} (default: the node's backup-to)`)
    .option('--full', 'take a full instead of an incremental backup')
    .action(async (flags: CreateFlags) => {
      const { createOnNode } = await import('../backup/create-on-node.ts')
      finish(await createOnNode(flags, context))
    })
  onNode(backup, 'status', 'show the backup schedule, progress, last result and proof').action(
    async (flags: NodeFlags) => {
      const { showBackupStatus } = await import('../backup/create-on-node.ts')
      finish(await showBackupStatus(flags, context))
    },
  )
}

function addStoreCommands(backup: Command, context: CommandContext, finish: (code: number) => void): void {
  const list = fromStore(backup, 'list', 'list backups', finish, async (flags) => {
    const { showBackups } = await import('../backup/list-backups.ts')
    return showBackups(flags, context)
  })
  const describe = fromStore(
    backup,
    'describe <name>',
    'show the contents of a backup',
    finish,
    async (flags, names) => {
      const { describeBackup } = await import('../backup/store-commands.ts')
      return describeBackup(names[0] as string, flags, context)
    },
  )
  const verify = fromStore(
    backup,
    'verify [names...]',
    'verify the integrity of backups (default: the newest, and the archive)',
    finish,
    async (flags, names) => {
      const { verifyBackups } = await import('../backup/verify-backups.ts')
      return verifyBackups(names, flags, context)
    },
  ).option('--cluster <ID>', 'verify only this cluster')
  const remove = fromStore(backup, 'delete <names...>', 'delete backups', finish, async (flags, names) => {
    const { deleteBackups } = await import('../backup/store-commands.ts')
    return deleteBackups(names, flags as DeleteFlags, context)
  }).option('--force', 'allow deleting the last verified backup, or one that the store has lost')
  const history = fromStore(
    backup,
    'history',
    'list restorable periods and destructive commands',
    finish,
    async (flags) => {
      const { showHistory } = await import('../backup/archive-commands.ts')
      return showHistory(flags as HistoryFlags, context)
    },
  )
    .option('--cluster <ID>', 'show only this cluster')
    .option('--limit <COUNT>', 'maximum number of destructive commands to list', readLimit, 20)
  for (const command of [list, history, describe, verify, remove]) withConfigFlag(command)
}

function readLimit(text: string): number {
  if (!/^[1-9]\d{0,3}$/.test(text)) throw new InvalidArgumentError('expected a number from 1 to 9999')
  return Number(text)
}

function onNode(backup: Command, name: string, summary: string): Command {
  const command = backup.command(name).summary(summary)
  return withNodeFlags(command.description(`${summary[0]?.toUpperCase()}${summary.slice(1)}.`))
}

type Run = (flags: StoreFlags, names: readonly string[]) => Promise<number>

function fromStore(
  backup: Command,
  usage: string,
  summary: string,
  finish: (code: number) => void,
  run: Run,
): Command {
  return backup
    .command(usage)
    .summary(summary)
    .description(`${summary[0]?.toUpperCase()}${summary.slice(1)}.`)
    .option('--from <URL>', `backup location: ${STORE} (default: the backup-to option)`)
    .option('--key-file <PATH>', 'encryption key file (default: the backup-key or backup-key-file option)')
    .option('--json', 'print JSON')
    .action(async (...given: unknown[]) => {
      // Commander passes the positional arguments, then the flags, then the command object.
      const flags = given.at(-2) as StoreFlags
      finish(await run(flags, given.slice(0, -2).flat() as string[]))
    })
}
