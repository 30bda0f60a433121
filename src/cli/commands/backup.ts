/**
 * `holdfast backup`: making one needs a running node; all else works on the object store itself, also when the
 * cluster is gone.
 */

import type { Command } from 'commander'
import type { CreateFlags, DeleteFlags, RestoreFlags, StoreFlags } from '../backup/backup-flags.ts'
import type { CommandContext } from '../command-context.ts'
import { type NodeFlags, withNodeFlags } from './node-flags.ts'

const STORE =
  'file:///folder, s3://bucket/prefix, azure://container/prefix?account=name or gs://bucket/prefix'

export function addBackupCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const backup = program.command('backup').summary('make, check and restore backups')
  addNodeCommands(backup, context, finish)
  addStoreCommands(backup, context, finish)
  const restore = fromStore(backup, 'restore', 'make a new node out of a backup', finish, async (flags) => {
    const { restoreBackup } = await import('../backup/restore-backup.ts')
    return restoreBackup(flags as RestoreFlags, context)
  })
  restore
    .description(
      'Fills an empty data directory. holdfast start then founds a new cluster there, with the data of the old one; ' +
        'other nodes join it with empty directories.\n' +
        'With --redis and --prefix it writes the keys into a cluster that runs, under other names.',
    )
    .option('--data-dir <PATH>', 'directory to fill; it must be empty, or one that a restore did not finish')
    .option('--name <NAME>', 'which backup (default: the newest)')
    .option('--at <TIME>', 'the newest backup of that time or before: 2026-12-17T18:00:00Z')
    .option('--node-id <ID>', 'name of the new node (default: drawn)')
    .option('--redis <HOST:PORT>', 'Redis address of a node to write the keys to')
    .option('--password-file <PATH>', 'file whose first line is its password (or HOLDFAST_PASSWORD)')
    .option('--prefix <TEXT>', 'what the names of the keys get in front')
}

function addNodeCommands(backup: Command, context: CommandContext, finish: (code: number) => void): void {
  onNode(backup, 'create', 'make a backup of the cluster')
    .option('--to <URL>', `where: ${STORE} (default: the node's backup-to)`)
    .option('--full', 'build on no other backup')
    .action(async (flags: CreateFlags) => {
      const { createOnNode } = await import('../backup/create-on-node.ts')
      finish(await createOnNode(flags, context))
    })
  onNode(backup, 'status', 'show what a node makes and has made').action(async (flags: NodeFlags) => {
    const { showBackupStatus } = await import('../backup/create-on-node.ts')
    finish(await showBackupStatus(flags, context))
  })
}

function addStoreCommands(backup: Command, context: CommandContext, finish: (code: number) => void): void {
  fromStore(backup, 'list', 'show the backups there are', finish, async (flags) => {
    const { showBackups } = await import('../backup/store-commands.ts')
    return showBackups(flags, context)
  })
  fromStore(backup, 'describe <name>', 'show what a backup holds', finish, async (flags, names) => {
    const { describeBackup } = await import('../backup/store-commands.ts')
    return describeBackup(names[0] as string, flags, context)
  })
  fromStore(
    backup,
    'verify [names...]',
    'read backups back (default: the newest)',
    finish,
    async (flags, names) => {
      const { verifyBackups } = await import('../backup/store-commands.ts')
      return verifyBackups(names, flags, context)
    },
  )
  fromStore(backup, 'delete <names...>', 'remove backups', finish, async (flags, names) => {
    const { deleteBackups } = await import('../backup/store-commands.ts')
    return deleteBackups(names, flags as DeleteFlags, context)
  }).option('--force', 'also the last good one')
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
    .option('--from <URL>', `where the backups are: ${STORE} (or HOLDFAST_BACKUP_TO)`)
    .option('--key-file <PATH>', 'file with the key of encrypted backups (or HOLDFAST_BACKUP_KEY)')
    .option('--json', 'print JSON')
    .action(async (...given: unknown[]) => {
      // Arguments, then flags, then the command itself.
      const flags = given.at(-2) as StoreFlags
      finish(await run(flags, given.slice(0, -2).flat() as string[]))
    })
}
