import type { ByteString } from '../../base/bytes.ts'
import { type RedisSession, userOf } from '../redis-session.ts'

/**
 * One line of CLIENT LIST, with its line ending. The fields and their order are those of Redis, without the
 * buffer sizes, which Holdfast does not measure.
 */
export function clientLine(session: RedisSession, nowMs: number): ByteString {
  const fields: readonly (readonly [string, string | number])[] = [
    ['id', session.id],
    ['addr', session.remoteAddress],
    ['laddr', session.localAddress],
    ['name', session.name],
    ['age', wholeSeconds(nowMs - session.connectedAtMs)],
    ['idle', wholeSeconds(nowMs - session.lastActiveAtMs)],
    ['flags', flagsOf(session)],
    ['db', session.database],
    ['sub', session.subscribed?.channel.size ?? 0],
    ['psub', session.subscribed?.pattern.size ?? 0],
    ['ssub', session.subscribed?.shard.size ?? 0],
    ['multi', session.transaction.queuedCommands],
    ['events', 'r'],
    ['cmd', session.lastCommand === '' ? 'NULL' : session.lastCommand],
    ['user', userOf(session)],
    ['redir', -1],
    ['resp', session.protocol],
    ['lib-name', session.libraryName],
    ['lib-ver', session.libraryVersion],
  ]
  return `${fields.map(([name, value]) => `${name}=${value}`).join(' ')}\n`
}

function flagsOf({ transaction, takesOldReads, subscribed, blocked }: RedisSession): string {
  const [pubsub, waiting] = [subscribed === null ? '' : 'P', blocked === null ? '' : 'b']
  return `${pubsub}${transaction.isOpen ? 'x' : ''}${waiting}${takesOldReads ? 'r' : ''}` || 'N'
}

function wholeSeconds(durationMs: number): number {
  return Math.max(0, Math.floor(durationMs / 1000))
}
