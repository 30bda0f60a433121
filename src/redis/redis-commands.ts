import { kvCommands } from '../kv/command-table.ts'
import { ScriptStep } from '../kv/script/script-commands.ts'
import { createCommandTable } from './command-table.ts'
import { CONNECTION_COMMANDS } from './connection-commands.ts'

/** Internal to gateways: a client that called them would see the data of only one group. */
const NOT_FOR_CLIENTS: ReadonlySet<string> = new Set([
  'holdfast.keyspace',
  'holdfast.revisions',
  'holdfast.scan',
  'holdfast.watch',
  ...Object.values(ScriptStep),
])

/** `container|subcommand` is listed under its container. */
function isForClients(name: string): boolean {
  return !NOT_FOR_CLIENTS.has(name) && !name.includes('|')
}

/** Every command a Redis client can call here. */
export const REDIS_COMMANDS = createCommandTable(
  [...kvCommands.values()].map((spec) => spec.info).filter(({ name }) => isForClients(name)),
  CONNECTION_COMMANDS,
)
