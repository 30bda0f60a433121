/** OBJECT: metadata about a value. */
import { wrongArity } from '../../state/keys/errors.ts'
import { machineSubcommand } from '../machine-subcommand.ts'
import { describeCommand, helpReply, type RedisCommandSpec } from '../redis-command-spec.ts'

const OBJECT_HELP: RedisCommandSpec = {
  info: describeCommand({
    name: 'object|help',
    arity: 2,
    flags: ['loading', 'stale'],
    categories: ['@keyspace'],
    since: '6.2.0',
    summary: 'Lists the subcommands.',
    group: 'generic',
  }),
  run: () =>
    helpReply('OBJECT', [
      ['ENCODING <key>', 'Return the Redis encoding name of the value.'],
      ['FREQ <key>', 'Rejected: access frequency is not tracked.'],
      ['IDLETIME <key>', 'Return 0: access times are not tracked.'],
      ['REFCOUNT <key>', 'Return 1: values are not shared.'],
    ]),
}

export const OBJECT: RedisCommandSpec = {
  info: describeCommand({
    name: 'object',
    arity: -2,
    flags: [],
    categories: [],
    since: '2.2.3',
    summary: 'A container for commands about values.',
    group: 'generic',
    complexity: 'Depends on the subcommand.',
  }),
  run: () => wrongArity('object'),
  subcommands: [
    machineSubcommand('object|encoding'),
    machineSubcommand('object|freq'),
    OBJECT_HELP,
    machineSubcommand('object|idletime'),
    machineSubcommand('object|refcount'),
  ],
}
