/** The subcommands of `holdfast import` that fill tables. */
import { type Command, InvalidArgumentError, Option } from 'commander'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { repeatable, withNodeFlags, withOfflineFlag } from '../../cli-support/node-flags.ts'
import { expandHome } from '../../runtime/options/expand-home.ts'
import type { FileImportFlags } from '../../transfer/import/files/file-source.ts'
import type { MilvusImportFlags } from '../../transfer/import/milvus-source.ts'
import type { DatabaseImportFlags } from '../../transfer/import/sql/import-database.ts'
import { isLoss, LOSSES, type Loss } from '../../transfer/import/sql/notes.ts'

type Finish = (code: number) => void

const DRY_RUN_HELP =
  'read and check every row, and write nothing; looks for existing tables on the node that the import would use ' +
  '(by default on the local HTTP port), or with --offline only in the data directory'

export function addFileImport(parent: Command, context: CommandContext, finish: Finish): void {
  const command = withTargetFlags(parent.command('files <PATH...>', { isDefault: true }))
    .summary('import Parquet, Arrow, JSON, CSV or NumPy files into a table (the default)')
    .description(
      'Imports files, directories of files or an export into a table, and creates the table if it does not exist. ' +
        'Run the same command again to resume.',
    )
    .option('--partition <NAME>', 'partition that receives the rows')
    .option('--max-bad-rows <COUNT>', 'report and skip this many bad rows before failing', parseCount, 0)
  withFileFlags(command)
    .optionsGroup('Options for a new table:')
    .option('--primary-key <FIELD>', 'primary key field (default: the column id or pk, else generated keys)')
    .addOption(
      new Option('--auto-id', 'generate primary keys even if there is a column id or pk').conflicts(
        'primaryKey',
      ),
    )
    .addOption(pairs('--type <FIELD=TYPE>', 'override an inferred type; repeatable'))
    .addOption(
      choice('--metric <METRIC>', 'similarity metric of float vector fields (default: COSINE)', [
        'COSINE',
        'L2',
        'IP',
      ]),
    )
    .option(
      '--bm25 <FIELD>',
      'text field to index for BM25 (default: the longest text field, if there are no vectors)',
    )
    .option(
      '--analyzer <NAME>',
      'analyzer of the BM25 field: a language such as german, standard, icu, or JSON (default: chosen by script)',
    )
    .option('--show-schema', 'print the inferred schema and import nothing')
    .action(async (paths: string[], flags: FileImportFlags) => {
      const { importFiles } = await import('../../transfer/import/files/file-source.ts')
      finish(await importFiles(paths, flags, context))
    })
}

export function addMilvusImport(parent: Command, context: CommandContext, finish: Finish): void {
  withTargetFlags(parent.command('milvus'))
    .summary('copy a collection from a running Milvus')
    .description(
      'Copies the schema, partitions, indexes and rows of a loaded collection into a new table. ' +
        'Run the same command again to resume.',
    )
    .requiredOption('--from <URL>', 'address of the source (credentials: MILVUS_TOKEN)')
    .option('--source-collection <NAME>', 'collection on the source (default: the value of --table)')
    .option('--source-database <NAME>', 'database on the source', 'default')
    .action(async (flags: MilvusImportFlags) => {
      const { importFromMilvus } = await import('../../transfer/import/milvus-source.ts')
      finish(await importFromMilvus(flags, context))
    })
}

export function addDatabaseImports(parent: Command, context: CommandContext, finish: Finish): void {
  const sources = [
    {
      usage: 'postgres <URL>',
      name: 'a PostgreSQL database',
      options: [
        repeatable('--schema <SCHEMA>', 'copy only the tables of this schema; repeatable', 'all'),
        repeatable('--ignore-schema <SCHEMA>', 'do not copy the tables of this schema; repeatable'),
        new Option(
          '--time-zone <ZONE>',
          'time zone of the timestamp columns that have none, such as America/New_York; needed unless the server is in UTC',
        ),
        new Option(
          '--prisma <PATH>',
          'take generated IDs, @updatedAt and the names of relations from this Prisma schema, a file or a folder',
        ).argParser((path) => expandHome(path, context.environment)),
      ],
      open: async (url: string, flags: DatabaseImportFlags) =>
        (await import('../../transfer/import/sql/postgres-database.ts')).openPostgres(url, flags),
    },
    {
      usage: 'sqlite <FILE>',
      name: 'a SQLite file',
      open: async (path: string) =>
        (await import('../../transfer/import/sql/sqlite-database.ts')).openSqlite(
          expandHome(path, context.environment),
        ),
    },
  ]
  for (const { usage, name, open, options = [] } of sources) {
    const command = withOfflineFlag(withNodeFlags(parent.command(usage)))
    for (const option of options) command.addOption(option)
    command
      .summary(`copy the tables of ${name}`)
      .description(
        `Copies the tables of ${name} from one snapshot, with their IDs, defaults, unique constraints and indexes. ` +
          'Prints their TypeScript declarations, and lists what has no equivalent on standard error. ' +
          'If the copy would change a value or lose a rule, it fails and prints a command that decides each difference.',
      )
      .addOption(repeatable('--table <TABLE>', 'copy this table; repeatable', 'all'))
      .addOption(repeatable('--ignore <TABLE[.COLUMN]>', 'do not copy a table or column; repeatable', 'none'))
      .addOption(pairs('--rename <TABLE[.COLUMN]=NAME>', 'rename a table or column; repeatable'))
      .addOption(
        pairs(
          '--type <TABLE.COLUMN=TYPE>',
          'convert a column to date, date:ZONE, boolean, json, number, integer, scaled:DIGITS, string or trimmed; TYPE? reads empty strings as null; TABLE may be *; repeatable',
        ),
      )
      .addOption(
        new Option(
          '--allow-loss <KINDS>',
          `accept these kinds of changed values and lost rules: ${LOSSES.join(', ')}; repeatable`,
        )
          .argParser(lossParser(LOSSES))
          .default([], 'none'),
      )
      .option('--database <NAME>', 'database that receives the tables', 'default')
      .option('--dry-run', DRY_RUN_HELP)
      .option('--restart', 'start even if the process of an earlier import seems to be running')
      .option('--no-load', 'do not load the new tables')
      .action(async (location: string, parsed: Omit<DatabaseImportFlags, 'words'>) => {
        const flags = { ...parsed, words: [parent.name(), ...parent.args] }
        const { importDatabase } = await import('../../transfer/import/sql/import-database.ts')
        finish(await importDatabase(() => open(location, flags), flags, context))
      })
  }
}

function withTargetFlags(command: Command): Command {
  return withOfflineFlag(withNodeFlags(command))
    .requiredOption('--table <NAME>', 'table that receives the rows')
    .option('--database <NAME>', 'database of the table', 'default')
    .option('--dry-run', DRY_RUN_HELP)
    .option('--replace', 'let a row replace a stored or earlier row with its primary key, instead of failing')
    .addOption(
      new Option(
        '--allow-loss <KINDS>',
        'in a new table, let the TTL of each row restart (ttl), or omit a reference that cannot be added (rule); repeatable',
      )
        .argParser(lossParser(['ttl', 'rule']))
        .default([], 'none'),
    )
    .option('--restart', 'start from the first row instead of resuming')
    .option('--no-load', 'do not load a new table')
}

function withFileFlags(command: Command): Command {
  return command
    .optionsGroup('File options:')
    .addOption(
      choice('--format <FORMAT>', 'file format (default: detected)', [
        'parquet',
        'arrow',
        'jsonl',
        'json',
        'csv',
        'npy',
      ]),
    )
    .option(
      '--encoding <LABEL>',
      'text encoding, such as windows-1252 or gbk; a byte order mark overrides it (default: utf-8)',
    )
    .option('--delimiter <CHARACTER>', 'CSV delimiter (default: detected)')
    .option('--header-line <LINE>', 'line of the CSV header, from 1 (default: detected)', parseCount)
    .addOption(
      new Option('--no-header', 'every CSV line is a row; the columns are column_1, column_2, ...').conflicts(
        'headerLine',
      ),
    )
    .option('--quotes', 'accept a quoted CSV cell whose lines look like separate rows')
    .option('--no-quotes', 'read quotes in CSV as ordinary characters')
    .addOption(
      choice(
        '--decimal-mark <MARK>',
        'decimal mark of numbers in CSV files; setting it also allows digit grouping',
        ['.', ','],
      ),
    )
    .option(
      '--date-format <FORMAT>',
      'read 03.02.2024 in date fields as dmy or mdy, and 45325 as excel or excel-1904; dmy,excel reads both',
      parseDateFormat,
    )
    .option(
      '--time-zone <ZONE>',
      'time zone of the times that have no UTC offset, such as UTC or America/New_York',
    )
    .addOption(pairs('--rename <COLUMN=FIELD>', 'store a column in a field of another name; repeatable'))
    .addOption(repeatable('--ignore <COLUMN>', 'do not import a column; repeatable', 'none'))
}

function pairs(flags: string, description: string): Option {
  return new Option(flags, description).argParser(addPair).default(new Map(), 'none')
}

function choice(flags: string, description: string, values: string[]): Option {
  return new Option(flags, description).choices(values)
}

function addPair(text: string, pairs: ReadonlyMap<string, string>): Map<string, string> {
  const at = text.lastIndexOf('=')
  if (at < 1 || at === text.length - 1) throw new InvalidArgumentError('Use the form NAME=VALUE.')
  return new Map(pairs).set(text.slice(0, at), text.slice(at + 1))
}

function lossParser(allowed: readonly Loss[]): (text: string, earlier: readonly Loss[]) => Loss[] {
  return (text, earlier) => {
    const names = text.split(',')
    if (names.every(isLoss) && names.every((name) => allowed.includes(name))) return [...earlier, ...names]
    throw new InvalidArgumentError(`Use ${allowed.join(', ')}, separated by commas.`)
  }
}

function parseCount(text: string): number {
  if (/^\d{1,15}$/.test(text)) return Number(text)
  throw new InvalidArgumentError('Use a whole number.')
}

function parseDateFormat(text: string): string[] {
  const formats = text.toLowerCase().split(',')
  const kinds = [/^(dmy|mdy)$/, /^excel(-1904)?$/].filter((kind) => formats.some((one) => kind.test(one)))
  if (kinds.length === formats.length) return formats
  throw new InvalidArgumentError('Use dmy or mdy, excel or excel-1904, or one of each, such as dmy,excel.')
}
