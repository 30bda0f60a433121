/**
 * A subcommand that the state machine executes, such as OBJECT ENCODING. The state machine's command table lists it under
 * its full name, `container|subcommand`.
 */
import assert from 'node:assert/strict'
import { kvCommands } from '../state/keys/command-table.ts'
import type { RedisCommandSpec } from './redis-command-spec.ts'

export function machineSubcommand(name: string): RedisCommandSpec {
  const spec = kvCommands.get(name)
  assert(spec !== undefined, `the key machine has no command '${name}'`)
  return { info: spec.info, run: null }
}
