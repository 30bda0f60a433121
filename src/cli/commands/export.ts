/** `holdfast export`: data for other programs. */

import type { Command } from 'commander'
import type { CommandContext } from '../command-context.ts'
import type { ExportFlags } from '../export/export-collection.ts'
import { withNodeFlags } from './node-flags.ts'

export function addExportCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const parent = program.command('export').summary('export data to files')
  withNodeFlags(parent.command('collection <NAME>'))
    .summary('export a collection as Apache Arrow files')
    .description(
      'Exports a loaded collection in primary key order to part-NNNNN.arrow files of about 64 MiB, listed in manifest.json. ' +
        'Rows written during the export may or may not be included.',
    )
    .requiredOption('--to <DIR>', 'output directory; must be empty or absent')
    .option('--database <NAME>', 'database of the collection', 'default')
    .option('--milvus <HOST[:PORT]>', 'Milvus address, for forwarded ports')
    .action(async (name: string, flags: ExportFlags) => {
      const { exportCollection } = await import('../export/export-collection.ts')
      finish(await exportCollection(name, flags, context))
    })
}
