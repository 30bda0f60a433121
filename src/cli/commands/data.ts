/** `holdfast tables`, `keys`, `queues` and `top`: the stored data and the running queries. */
import type { Command } from 'commander'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { repeatable, withNodeFlags } from '../../cli-support/node-flags.ts'
import type { DataAction, DataFlags } from '../data/run-data-command.ts'
import { withFilterFlag } from './repeated-flags.ts'

export function addDataCommands(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const tables = program.command('tables').summary('inspect and search tables, and change their rows')
  const keys = program.command('keys').summary('list keys and show their values')
  const queues = program.command('queues').summary('inspect, pause and resume queues, and retry failed jobs')
  const add = (parent: Command, name: string, usage: string, summary: string): Command => {
    const command = parent
      .command(`${name} ${usage}`.trim())
      .summary(summary)
      .description(`${summary[0]?.toUpperCase()}${summary.slice(1)}.`)
    withNodeFlags(command).option('--json', 'print JSON, without shortening any value')
    if (parent !== tables) command.option('--db <N>', 'numbered database, as in SELECT', '0')
    else command.option('--database <NAME>', 'database of the tables', 'default')
    return command.action(async () => {
      const { runDataCommand } = await import('../data/run-data-command.ts')
      const action = `${parent.name()} ${name}` as DataAction
      finish(
        await runDataCommand(
          action,
          command.args[0],
          { ...command.opts<DataFlags>(), ids: command.args.slice(1) },
          context,
        ),
      )
    })
  }
  add(tables, 'list', '', 'list the tables of a database')
  add(tables, 'describe', '<table>', 'show the fields, constraints and indexes of a table')
  withRowFlags(add(tables, 'query', '<table>', 'show rows in primary key order'), '20').option(
    '--after <KEY>',
    'start after this primary key',
  )
  withRowFlags(add(tables, 'search', '<table>', 'find the best matches, with their scores'), '10')
    .option('--text <TEXT>', 'full-text (BM25) search for these words')
    .option('--vector <JSON>', 'search near this vector, such as [0.1,0.2] or {"7":0.5}')
    .option('--like <KEY>', 'search near the row with this primary key')
    .option('--field <NAME>', 'field to search (default: the first that fits)')
  withChangeFlags(add(tables, 'update', '<table> [id...]', 'set fields of rows'))
    .addOption(repeatable('--set <FIELD=VALUE>', 'text for a string or date, else JSON; repeatable'))
    .addOption(repeatable('--null <FIELD>', 'set a field to null; repeatable'))
  withChangeFlags(add(tables, 'delete', '<table> [id...]', 'delete rows'))
  add(keys, 'scan', '[pattern]', 'list the keys that match a glob pattern')
    .option('--type <TYPE>', 'list only keys of this type: string, hash, list, set, zset, stream or queue')
    .option('--limit <N>', 'maximum number of keys', '50')
    .option('--cursor <CURSOR>', 'continue an earlier scan')
  add(keys, 'show', '<key>', 'show the value of a key of any type')
    .option('--limit <N>', 'maximum number of elements, or KiB of a string', '100')
    .option('--cursor <CURSOR>', 'continue with the next part of the value')
  add(queues, 'list', '[pattern]', 'list the queues that match a glob pattern, with their job counts')
    .option('--limit <N>', 'maximum number of queues', '50')
    .option('--cursor <CURSOR>', 'continue an earlier listing')
  add(queues, 'show', '<queue>', 'show the counts, limits and schedules of a queue')
  add(queues, 'pause', '<queue>', 'stop all workers from starting jobs of a queue')
  add(queues, 'resume', '<queue>', 'let workers start jobs of a paused queue')
  add(queues, 'jobs', '<queue>', 'list jobs with their errors, failed jobs first')
    .option(
      '--state <STATE>',
      'list only jobs in this state: failed, active, waiting, delayed, or retrying after an error',
    )
    .option('--limit <N>', 'maximum number of jobs', '50')
    .option('--cursor <CURSOR>', 'continue an earlier listing')
  add(queues, 'retry', '<queue>', 'requeue failed jobs and reset their attempts')
    .option('--id <ID>', 'retry this job')
    .option('--all', 'retry every failed job')
}

export function addTopCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  withNodeFlags(program.command('top'))
    .summary('show running calls and the costliest queries, or cancel a read')
    .description('Shows the running row calls of all nodes, and the totals of the last minute.')
    .option('--limit <N>', 'maximum number of rows in each list', '20')
    .option('--cancel <ID>', 'cancel this running read; requires the admin role')
    .option('--json', 'print JSON, with all rows')
    .action(async (flags: DataFlags & { readonly cancel?: string }) => {
      const { runDataCommand } = await import('../data/run-data-command.ts')
      finish(
        await runDataCommand(flags.cancel === undefined ? 'top' : 'cancel', flags.cancel, flags, context),
      )
    })
}

function withChangeFlags(command: Command): Command {
  return withFilterFlag(command, 'select the rows with a Milvus filter instead of IDs', {
    refusesEmpty: true,
  }).option('--yes', 'do not ask for confirmation')
}

function withRowFlags(command: Command, limit: string): Command {
  return withFilterFlag(command, 'Milvus filter, such as "year >= 2020"')
    .option('--fields <NAMES>', "comma-separated fields, or '*' (default: all but the vectors)")
    .option('--limit <N>', 'maximum number of rows', limit)
}
