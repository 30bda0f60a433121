/** Decides which requests CLIENT PAUSE delays. */
import type { ByteString } from '../base/bytes.ts'
import { needsLua } from '../state/keys/script/script-names.ts'
import type { CommandTable } from './command-table.ts'
import type { ServerFacts } from './server-facts.ts'

export function isDelayedByPause(
  server: ServerFacts,
  table: CommandTable,
  args: readonly ByteString[],
): boolean {
  // Avoid reading the clock in the common case, when there is no pause.
  if (server.clientPause.untilMs === 0) return false
  const nowMs = server.monotonicMs()
  if (!server.clientPause.holds(nowMs, true)) return false
  const entry = table.resolve(args)
  if (entry.kind === 'error' || entry.info.name === 'client|unpause') return false
  // A HOLDFAST.CALL counts as a write if it has a request ID (`args[5]`).
  const isBatch = entry.run === 'exec' || (entry.run === 'call' && args[5] !== '')
  const isWrite = entry.info.flags.includes('write') || isBatch || needsLua(entry.info.name)
  return server.clientPause.holds(nowMs, isWrite)
}
