/** CLIENT LIST [TYPE type] | [ID id …]: the open connections, one per line. */
import type { ByteString } from '../../base/bytes.ts'
import { SYNTAX_ERROR } from '../../state/keys/errors.ts'
import { parseInteger } from '../../state/keys/numbers/integers.ts'
import { type ErrorReply, error, type Reply } from '../../state/keys/reply.ts'
import { lowerCase } from '../lower-case.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'
import type { RedisSession } from '../redis-session.ts'
import { clientLine } from './client-line.ts'

const INVALID_ID = error('ERR Invalid client ID')

export const CLIENT_LIST: RedisCommandSpec = {
  info: describeCommand({
    name: 'client|list',
    arity: -2,
    flags: ['admin', 'noscript', 'loading', 'stale'],
    since: '2.4.0',
    summary: 'Lists the open connections, one per line.',
    complexity: 'O(N) where N is the number of connections',
  }),
  run: (_session, args, server) => {
    const isWanted = readFilter(args)
    if (typeof isWanted !== 'function') return isWanted
    let text = ''
    for (const session of server.sessions()) {
      if (isWanted(session)) text += clientLine(session, server.monotonicMs())
    }
    return { kind: 'verbatim', format: 'txt', text } satisfies Reply
  },
}

type Filter = (session: RedisSession) => boolean

function readFilter(args: readonly ByteString[]): Filter | ErrorReply {
  if (args.length === 2) return () => true
  const option = lowerCase(args[2] as ByteString)
  if (option === 'type' && args.length === 4) {
    return filterOfType(args[3] as ByteString)
  }
  if (option !== 'id' || args.length < 4) return SYNTAX_ERROR
  const ids = new Set<number>()
  for (const text of args.slice(3)) {
    const id = parseInteger(text)
    if (id === null) return INVALID_ID
    ids.add(Number(id))
  }
  return (session) => ids.has(session.id)
}

/**
 * Returns the filter for a client type. The master and replica types match no client, because nodes do not replicate over
 * RESP.
 */
export function filterOfType(text: ByteString): Filter | ErrorReply {
  const type = lowerCase(text)
  if (type === 'normal') return ({ subscribed }) => subscribed === null
  if (type === 'pubsub') return ({ subscribed }) => subscribed !== null
  const isOther = type === 'master' || type === 'replica' || type === 'slave'
  return isOther ? () => false : error(`ERR Unknown client type '${text}'`)
}
