import { kvCommands } from '../state/keys/command-table.ts'
import { ScriptStep } from '../state/keys/script/script-commands.ts'
import { type CommandTable, createCommandTable } from './command-table.ts'
import { CLUSTER, STANDALONE_CLUSTER } from './commands/cluster.ts'
import { CONNECTION_COMMANDS } from './connection-commands.ts'

/** Commands that only gateways may send. A client that called them would see the data of only one group. */
const NOT_FOR_CLIENTS: ReadonlySet<string> = new Set([
  'holdfast.keyspace',
  'holdfast.revisions',
  'holdfast.scan',
  'holdfast.watch',
  ...Object.values(ScriptStep),
])

/** Excludes internal commands, and `container|subcommand` names, which are listed under their container. */
function isForClients(name: string): boolean {
  return !NOT_FOR_CLIENTS.has(name) && !name.includes('|')
}

const DATA_COMMANDS = [...kvCommands.values()]
  .map((spec) => spec.info)
  .filter(({ name }) => isForClients(name))

/** Every command a Redis client can call here. */
export const REDIS_COMMANDS = createCommandTable(DATA_COMMANDS, CONNECTION_COMMANDS)

/** The commands of a node with `redis-mode: standalone`. */
export function standaloneCommands(): CommandTable {
  const commands = CONNECTION_COMMANDS.map((spec) => (spec === CLUSTER ? STANDALONE_CLUSTER : spec))
  return createCommandTable(DATA_COMMANDS, commands)
}
