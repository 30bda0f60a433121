/** CLIENT KILL address | option value …: closes connections. An invalid option closes none. */
import type { ByteString } from '../../base/bytes.ts'
import { SYNTAX_ERROR } from '../../state/keys/errors.ts'
import { parseInteger } from '../../state/keys/numbers/integers.ts'
import { type ErrorReply, error, OK } from '../../state/keys/reply.ts'
import { lowerCase } from '../lower-case.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'
import { type RedisSession, userOf } from '../redis-session.ts'
import type { ServerFacts } from '../server-facts.ts'
import { filterOfType } from './client-list.ts'

const NO_SUCH_CLIENT = error('ERR No such client')
const BAD_ID = error('ERR client-id should be greater than 0')

export const CLIENT_KILL: RedisCommandSpec = {
  info: describeCommand({
    name: 'client|kill',
    arity: -3,
    flags: ['admin', 'noscript', 'loading', 'stale'],
    since: '2.4.0',
    summary: 'Closes connections.',
    complexity: 'O(N) where N is the number of connections',
  }),
  run: (session, args, server) => {
    if (args.length === 3) {
      const address = args[2] as ByteString
      return kill(session, server, (other) => other.remoteAddress === address) === 0 ? NO_SUCH_CLIENT : OK
    }
    const filter = readFilters(args, server)
    if ('kind' in filter) return filter
    return kill(session, server, (other) => {
      if (filter.skipsCaller && other === session) return false
      return filter.conditions.every((holds) => holds(other))
    })
  },
}

/** Returns the number of closed connections. The caller's own connection gets its reply first. */
function kill(
  caller: RedisSession,
  server: ServerFacts,
  isWanted: (session: RedisSession) => boolean,
): number {
  const victims = [...server.sessions()].filter(isWanted)
  for (const victim of victims) {
    if (victim === caller) caller.closesAfterReply = true
    else server.closeSession(victim.id)
  }
  return victims.length
}

type Condition = (session: RedisSession) => boolean
type KillFilter = { readonly skipsCaller: boolean; readonly conditions: readonly Condition[] }

function readFilters(args: readonly ByteString[], server: ServerFacts): KillFilter | ErrorReply {
  const conditions: Condition[] = []
  let skipsCaller = true
  for (let index = 2; index < args.length; index += 2) {
    const value = args[index + 1]
    if (value === undefined) return SYNTAX_ERROR
    const option = lowerCase(args[index] as ByteString)
    if (option === 'skipme') {
      const answer = lowerCase(value)
      if (answer !== 'yes' && answer !== 'no') return SYNTAX_ERROR
      skipsCaller = answer === 'yes'
    } else {
      const condition = readCondition(option, value, server)
      if (typeof condition !== 'function') return condition
      conditions.push(condition)
    }
  }
  return { skipsCaller, conditions }
}

function readCondition(option: string, value: ByteString, server: ServerFacts): Condition | ErrorReply {
  if (option === 'id') {
    const id = parseInteger(value)
    return id === null || id < 1 ? BAD_ID : (session) => session.id === Number(id)
  }
  if (option === 'addr') return (session) => session.remoteAddress === value
  if (option === 'laddr') return (session) => session.localAddress === value
  if (option === 'user') {
    if (server.access.permissionsOf(value) === null) return error(`ERR No such user '${value}'`)
    return (session) => userOf(session) === value
  }
  if (option !== 'type') return SYNTAX_ERROR
  return filterOfType(value)
}
