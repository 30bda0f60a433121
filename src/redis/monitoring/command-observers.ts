/** Reports each command that is about to execute to client tracking and to MONITOR. */
import type { ByteString } from '../../base/bytes.ts'
import type { TableEntry } from '../command-table.ts'
import type { RedisSession } from '../redis-session.ts'
import type { ServerFacts } from '../server-facts.ts'
import { trackReads } from '../tracking/track-commands.ts'
import type { QueuedCommand } from '../transactions/client-transaction.ts'

type Queue = readonly QueuedCommand<TableEntry>[]

/** Whether the connection uses tracking or any client runs MONITOR. If not, this check is the only overhead per command. */
export function isObserved(session: RedisSession, server: ServerFacts): boolean {
  return session.tracker !== null || server.monitors.isActive
}

/** Reports an authorized command outside a transaction. */
export function observeCommand(
  session: RedisSession,
  server: ServerFacts,
  entry: TableEntry,
  args: ByteString[],
): void {
  // Skip EXEC and HOLDFAST.ONCE: the connection reports them later, with the commands that they contain.
  if (entry.run === 'exec' || entry.run === 'once') return
  server.monitors.show(session, entry.info, args)
  // CLIENT CACHING stays in effect through other CLIENT commands, and from MULTI to EXEC.
  const { name } = entry.info
  if (session.tracker !== null && name !== 'multi' && !name.startsWith('client|'))
    trackReads(server.tracking, session.tracker, [{ entry, args }])
}

export function observeTransaction(session: RedisSession, server: ServerFacts, queue: Queue): void {
  server.monitors.showTransaction(session, queue)
  if (session.tracker !== null) trackReads(server.tracking, session.tracker, queue)
}

/** Clears the CLIENT CACHING override, which a rejected command or transaction also consumes. */
export function observeRefusal({ tracker }: RedisSession): void {
  if (tracker !== null) tracker.hasCachingOverride = false
}

/** Ends everything that sends unsolicited messages to the connection. */
export function stopPushes(session: RedisSession, server: ServerFacts): void {
  server.subscriptions.removeAll(session)
  server.tracking.disable(session)
  server.monitors.remove(session)
}
