/** `holdfast export`: data for other programs. */

import type { Command } from 'commander'
import type { CommandContext } from '../command-context.ts'
import type { ExportFlags } from '../export/export-collection.ts'

export function addExportCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  program
    .command('export')
    .summary('write data into files that other programs read')
    .command('collection <NAME>')
    .summary('write the rows of a collection as files of Apache Arrow')
    .description(
      'Reads a loaded collection from a running node, in the order of its keys, and writes part-00001.arrow and so on, of about 64 MiB each, ' +
        'and manifest.json, which says what is in them. Rows that are written meanwhile may be among them or not.',
    )
    .requiredOption('--to <DIR>', 'folder for the files; it must be empty, or not there')
    .option('--database <NAME>', 'database of the collection', 'default')
    .option('--data-dir <PATH>', 'data directory of a running node, or of a demo')
    .option('--milvus <HOST:PORT>', "address of a node for Milvus' clients")
    .option('--password-file <PATH>', 'file whose first line is the password (or HOLDFAST_PASSWORD)')
    .action(async (name: string, flags: ExportFlags) => {
      const { exportCollection } = await import('../export/export-collection.ts')
      finish(await exportCollection(name, flags, context))
    })
}
