/** `holdfast export`: writes data in formats that other programs can read. */

import type { Command } from 'commander'
import type { CommandContext } from '../command-context.ts'
import type { ExportFlags } from '../export/export-collection.ts'
import { withNodeFlags, withOfflineFlag } from './node-flags.ts'

export function addExportCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const parent = program.command('export').summary('export data to files')
  withOfflineFlag(withNodeFlags(parent.command('collection <NAME>')))
    .summary('export a collection as Parquet, JSON Lines, CSV or Arrow')
    .description(
      'Exports a collection in primary key order, with a manifest from which holdfast import recreates it. ' +
        'Rows written during the export may or may not be included.',
    )
    .requiredOption(
      '--to <PATH>',
      'a new .parquet, .jsonl, .csv or .arrow file, or an empty directory for Arrow files',
    )
    .option('--filter <EXPRESSION>', 'export only the rows that match')
    .option(
      '--spreadsheet',
      'for CSV: add a byte order mark, and an apostrophe before text that could run as a formula',
    )
    .option('--database <NAME>', 'database of the collection', 'default')
    .option('--milvus <HOST[:PORT]>', 'Milvus address, for forwarded ports')
    .action(async (name: string, flags: ExportFlags) => {
      const { exportCollection } = await import('../export/export-collection.ts')
      finish(await exportCollection(name, flags, context))
    })
}
