/** HELLO [2|3 [AUTH user password] [SETNAME name]] and AUTH [user] password. A wrong option or password changes nothing. */

import type { ByteString } from '../../base/bytes.ts'
import { REDIS_VERSION } from '../../base/version.ts'
import { DEFAULT_USER } from '../../state/auth/model.ts'
import { SYNTAX_ERROR } from '../../state/keys/errors.ts'
import { parseInteger } from '../../state/keys/numbers/integers.ts'
import { type ErrorReply, error, OK, type Reply } from '../../state/keys/reply.ts'
import { logIn, needsAuthentication } from '../authentication.ts'
import { lowerCase } from '../lower-case.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'
import { BAD_CLIENT_NAME } from '../redis-errors.ts'
import type { RedisSession } from '../redis-session.ts'
import type { ServerFacts } from '../server-facts.ts'
import { isClientName } from './client-line.ts'

const NO_PASSWORD_SET = error(
  'ERR AUTH <password> called without any password configured for the default user. ' +
    'Are you sure your configuration is correct?',
)

const NOT_A_VERSION = error('ERR Protocol version is not an integer or out of range')
const NO_SUCH_PROTOCOL = error('NOPROTO unsupported protocol version')
const NOT_AUTHENTICATED = error(
  'NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH ' +
    '<user> <pass> option can be used to authenticate the client and select the RESP protocol ' +
    'version at the same time',
)

export const HELLO: RedisCommandSpec = {
  info: describeCommand({
    name: 'hello',
    arity: -1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'],
    summary: 'Negotiates the protocol version, and optionally authenticates and names the connection.',
    since: '6.0.0',
  }),
  run: (session, args, server) => {
    const wanted = args[1] === undefined ? session.protocol : parseInteger(args[1])
    if (wanted === null) return NOT_A_VERSION
    if (wanted !== 2 && wanted !== 3) return NO_SUCH_PROTOCOL
    const options = readOptions(args)
    if ('kind' in options) return options
    const accept = (): Reply => {
      if (options.name !== null) session.name = options.name
      session.protocol = wanted
      return greeting(session, server)
    }
    if (options.credentials !== null)
      return logIn(session, server, [args[0] as ByteString, ...options.credentials], accept)
    return needsAuthentication(session, server) ? NOT_AUTHENTICATED : accept()
  },
}

type HelloOptions = {
  readonly credentials: readonly [user: ByteString, password: ByteString] | null
  readonly name: ByteString | null
}

function readOptions(args: readonly ByteString[]): HelloOptions | ErrorReply {
  let credentials: HelloOptions['credentials'] = null
  let name: ByteString | null = null
  for (let index = 2; index < args.length;) {
    const option = args[index] as ByteString
    const [first, second] = [args[index + 1], args[index + 2]]
    const keyword = lowerCase(option)
    if (keyword === 'auth' && first !== undefined && second !== undefined) {
      credentials = [first, second]
      index += 3
    } else if (keyword === 'setname' && first !== undefined) {
      if (!isClientName(first)) return BAD_CLIENT_NAME
      name = first
      index += 2
    } else return error(`ERR Syntax error in HELLO option '${option}'`)
  }
  return { credentials, name }
}

function greeting(session: RedisSession, server: ServerFacts): Reply {
  return {
    kind: 'map',
    entries: [
      ['server', 'redis'],
      ['version', REDIS_VERSION],
      ['proto', session.protocol],
      ['id', session.id],
      ['mode', server.configuration.isClustered ? 'cluster' : 'standalone'],
      ['role', server.role()],
      ['modules', []],
    ],
  }
}

export const AUTH: RedisCommandSpec = {
  info: describeCommand({
    name: 'auth',
    arity: -2,
    flags: ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'],
    summary: 'Authenticates the connection.',
    since: '1.0.0',
  }),
  run: (session, args, server) => {
    if (args.length > 3) return SYNTAX_ERROR
    if (args.length === 2 && server.access.anonymous !== null) return NO_PASSWORD_SET
    const [user, password] = args.length === 2 ? [DEFAULT_USER, args[1]] : [args[1], args[2]]
    return logIn(session, server, [args[0] as string, user as string, password as string], () => OK)
  },
}
