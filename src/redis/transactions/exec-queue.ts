/** Splits a MULTI queue between the state machine and the connection, and joins their replies again. */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { parseDatabase } from '../../state/keys/keyspace/databases.ts'
import type { Reply } from '../../state/keys/reply.ts'
import type { TableEntry } from '../command-table.ts'
import { isPublish, type ParsedCommand } from '../data-request.ts'
import { isDeferred, type LateReply, settle } from '../redis-command-spec.ts'
import type { RedisSession } from '../redis-session.ts'
import type { ServerFacts } from '../server-facts.ts'
import { messageOf } from '../subscriptions.ts'
import type { QueuedCommand } from './client-transaction.ts'

type Queue = readonly QueuedCommand<TableEntry>[]

export function commandOf(
  entry: TableEntry,
  args: ByteString[],
  database: number,
  mayBeStale = false,
): ParsedCommand {
  args[0] = entry.info.name
  return { kind: 'command', info: entry.info, args, database, mayBeStale }
}

/**
 * Returns the queued commands that the state machine executes, each with the database that is selected at its position in
 * the queue.
 */
export function dataCommandsOf(queue: Queue, selected: number): readonly ParsedCommand[] {
  let database = selected
  return queue.flatMap(({ entry, args }) => {
    if (entry.run === null) return [commandOf(entry, args, database)]
    const next = entry.info.name === 'select' ? parseDatabase(args[1] as ByteString) : null
    if (typeof next === 'number') database = next
    return []
  })
}

/**
 * Wraps the callback of a transaction, so that each of its PUBLISH commands replies with the number of receivers. Counting
 * starts before the commit, because a subscriber may leave as soon as it has the message.
 */
export function withReceivers(
  commands: readonly ParsedCommand[],
  { pubsub: { receivers } }: ServerFacts,
  respond: (reply: Reply) => void,
): (reply: Reply) => void {
  if (!commands.some(({ info }) => isPublish(info))) return respond
  let counts: readonly Reply[] | null = null
  const count = (): void => {
    counts = commands.map(({ info, args }) => (isPublish(info) ? receivers.count(messageOf(args)) : null))
  }
  const counted = receivers.refresh()?.then(count)
  if (counted === undefined) count()
  return function finish(reply) {
    if (!Array.isArray(reply)) respond(reply)
    else if (counts === null) void counted?.then(() => finish(reply))
    else respond(reply.map((one: Reply, at) => counts?.[at] ?? one))
  }
}

/**
 * Runs the queued connection commands and merges their replies with those of the state machine, in queue order. Returns a
 * `LateReply` if one of the commands is asynchronous, such as AUTH or ACL SETUSER.
 */
export function joinReplies(
  queue: Queue,
  replies: readonly Reply[],
  session: RedisSession,
  server: ServerFacts,
): readonly Reply[] | LateReply {
  const joined: Reply[] = []
  let next = 0
  const proceed = (): readonly Reply[] | Promise<readonly Reply[]> => {
    while (joined.length < queue.length) {
      const { entry, args } = queue[joined.length] as Queue[number]
      if (typeof entry.run !== 'function') {
        assert(entry.run === null && next < replies.length, 'EXEC has a reply for every command')
        const reply = replies[next++] as Reply
        server.statistics.countLookups(entry.info, args, reply)
        joined.push(reply)
        continue
      }
      const reply = entry.run(session, args, server)
      if (isDeferred(reply)) {
        assert(reply.kind === 'late' && reply.isBarrier === true, `${entry.info.name} cannot be queued`)
        return settle(reply).then((found) => {
          joined.push(found)
          return proceed()
        })
      }
      joined.push(reply)
    }
    assert(next === replies.length, 'EXEC has a command for every reply')
    return joined
  }
  const result = proceed()
  return result instanceof Promise ? { kind: 'late', isBarrier: true, reply: result } : result
}
