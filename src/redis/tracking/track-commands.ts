/** Adds the keys that a tracking connection reads to the tracking table, and invalidates those that it writes. */
import type { ByteString } from '../../base/bytes.ts'
import { commandKeys } from '../../state/keys/command-keys.ts'
import type { Reply } from '../../state/keys/reply.ts'
import { needsLua } from '../../state/keys/script/script-names.ts'
import type { TableEntry } from '../command-table.ts'
import type { DataRequest } from '../data-request.ts'
import type { QueuedCommand } from '../transactions/client-transaction.ts'
import { CHANGE_PROOFS } from './own-writes.ts'
import type { Tracker, TrackingTable } from './tracking-table.ts'

type Respond = (reply: Reply) => void

/** Call just before the commands execute: one command, or the queue of a transaction. */
export function trackReads(
  table: TrackingTable,
  tracker: Tracker,
  commands: readonly QueuedCommand<TableEntry>[],
): void {
  const { mode } = tracker.options
  let hasOverride = tracker.hasCachingOverride
  tracker.hasCachingOverride = false
  for (const { entry, args } of commands) {
    hasOverride ||= entry.info.name === 'client|caching'
    const isWanted = mode === 'optin' ? hasOverride : mode === 'optout' ? !hasOverride : mode === 'default'
    // A script runs on the leader, so only its declared keys are known here.
    if (isWanted && (entry.isRead || needsLua(entry.info.name)))
      table.remember(tracker, commandKeys(entry.info, args))
  }
}

/**
 * Wraps `respond`. The change may reach this node after the write's reply, so the connection's own cache is
 * invalidated with the reply: the client then reads its own writes.
 */
export function trackWrites(
  table: TrackingTable,
  tracker: Tracker,
  request: DataRequest,
  respond: Respond,
): Respond {
  if (tracker.options.isNoLoop) return suppressOwnChange(table, tracker, request, respond)
  const keys = (request.kind === 'command' ? [request] : request.commands).flatMap(writtenKeys)
  if (keys.length === 0) return respond
  return (reply) => {
    for (const key of keys) if (tracker.keys.has(key)) table.invalidateFor(tracker, key)
    respond(reply)
  }
}

function suppressOwnChange(
  table: TrackingTable,
  tracker: Tracker,
  request: DataRequest,
  respond: Respond,
): Respond {
  // Suppress nothing for a request with a request ID: a retry returns the stored reply without changing the key.
  if (request.kind !== 'command' || request.tag !== undefined) return respond
  const provesChange = CHANGE_PROOFS.get(request.info.name)
  if (provesChange === undefined) return respond
  const keys = new Set(writtenKeys(request))
  for (const key of keys) table.ownWrites.expect(tracker, key)
  return (reply) => {
    if (!provesChange(reply, request.args))
      for (const key of keys) if (!table.ownWrites.cancel(tracker, key)) table.invalidateFor(tracker, key)
    respond(reply)
  }
}

function writtenKeys({ info, args }: DataRequest & { readonly kind: 'command' }): readonly ByteString[] {
  return info.flags.includes('write') ? commandKeys(info, args) : []
}
