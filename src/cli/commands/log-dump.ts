/** `holdfast log-dump DIR`: prints a node's WAL, including corrupt records. */
import type { Command } from 'commander'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { type DirectoryFlags, withDirectoryFlags } from '../../cli-support/node-flags.ts'

export type LogDumpFlags = DirectoryFlags & { readonly entries?: true }

export function addLogDumpCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  withDirectoryFlags(program.command('log-dump'))
    .summary("print the contents of a node's WAL")
    .description('Reads the WAL of a stopped node, or a copy of it, without modifying it.')
    .argument('[dir]', 'same as --data-dir')
    .option('--entries', 'also print one line per entry')
    .action(async (dataDir: string | undefined, flags: LogDumpFlags) =>
      finish(await dump(dataDir === undefined ? flags : { ...flags, dataDir }, context)),
    )
}

export async function dump(flags: LogDumpFlags, context: CommandContext): Promise<number> {
  const { createNodeDisk } = await import('../../env-node/files/node-disk.ts')
  const { dumpLog } = await import('../../storage/log/log-dump.ts')
  const { LOG_DIRECTORY } = await import('../../storage/log/open-shared-log.ts')
  const { reportError } = await import('../../cli-support/report-error.ts')
  const { findDataDirectory } = await import('../../cli-support/target/settings.ts')
  let disk: ReturnType<typeof createNodeDisk> | undefined
  try {
    disk = createNodeDisk({ directory: await findDataDirectory(flags, context) })
    for await (const line of dumpLog(disk, LOG_DIRECTORY, { withEntries: flags.entries === true })) {
      context.write(`${line}\n`)
    }
    return EXIT_OK
  } catch (thrown) {
    reportError(context, 'cannot read the WAL', thrown)
    return EXIT_FAILED
  } finally {
    await disk?.close()
  }
}
