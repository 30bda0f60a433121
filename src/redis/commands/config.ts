/** CONFIG: reads and changes the parameters in `redis-configuration.ts`. */
import type { ByteString } from '../../base/bytes.ts'
import type { CommandFlag } from '../../state/keys/command-info.ts'
import { SYNTAX_ERROR, wrongArity } from '../../state/keys/errors.ts'
import { matchesGlob } from '../../state/keys/keyspace/glob.ts'
import { error, OK, type Reply } from '../../state/keys/reply.ts'
import { audit, isAdmin, requireAdminRole } from '../acl/authorization.ts'
import { lowerCase } from '../lower-case.ts'
import { describeCommand, helpReply, type RedisCommandSpec } from '../redis-command-spec.ts'
import type { ServerFacts } from '../server-facts.ts'

const ADMIN_FLAGS: readonly CommandFlag[] = ['admin', 'noscript', 'loading', 'stale']
/**
 * The parameter that holds the built-in admins' password. It requires the admin role, because a user who could read or set
 * it could log in as an admin.
 */
const ADMIN_PASSWORD = 'requirepass'
const NO_CONFIG_FILE = error('ERR The server is running without a config file')

const CONFIG_GET: RedisCommandSpec = {
  info: describeCommand({
    name: 'config|get',
    arity: -3,
    flags: ADMIN_FLAGS,
    categories: [],
    since: '2.0.0',
    summary: 'Returns the parameters whose names match a pattern.',
    group: 'server',
    complexity: 'O(N) where N is the number of parameters',
  }),
  run: (session, args, server) => {
    const shown = new Map<string, readonly [name: ByteString, value: ByteString]>()
    for (const pattern of args.slice(2)) {
      for (const entry of matching(pattern, server)) {
        const name = lowerCase(entry[0])
        if (!shown.has(name)) shown.set(name, entry)
      }
    }
    if (!isAdmin(session, server)) shown.delete(ADMIN_PASSWORD)
    return { kind: 'map', entries: [...shown.values()] } satisfies Reply
  },
}

// A literal name is echoed in the client's spelling; a pattern yields the canonical names.
function matching(pattern: ByteString, server: ServerFacts): (readonly [ByteString, ByteString])[] {
  const { configuration } = server
  const lowerPattern = lowerCase(pattern)
  if (!/[*?[]/.test(pattern)) {
    const value = configuration.get(lowerPattern)
    return value === null ? [] : [[pattern, value]]
  }
  const names = configuration.names.filter((name) => matchesGlob(lowerPattern, name))
  return names.map((name) => [name, configuration.get(name) as ByteString])
}

const CONFIG_SET: RedisCommandSpec = {
  info: describeCommand({
    name: 'config|set',
    arity: -4,
    flags: ADMIN_FLAGS,
    categories: [],
    since: '2.0.0',
    summary: 'Sets parameters atomically, until the next restart.',
    group: 'server',
    complexity: 'O(N) where N is the number of parameters given',
  }),
  run: (session, args, server) => {
    if (args.length % 2 !== 0) return SYNTAX_ERROR
    const changes: [string, ByteString][] = []
    for (let index = 2; index < args.length; index += 2) {
      changes.push([args[index] as ByteString, args[index + 1] as ByteString])
    }
    const setsPassword = changes.some(([name]) => lowerCase(name) === ADMIN_PASSWORD)
    const denied = setsPassword ? requireAdminRole(session, server, CONFIG_SET.info) : null
    if (denied !== null) return denied
    const fault = server.configuration.set(changes)
    // Audit only known parameter names, because an unknown name may be a misplaced password.
    const names = changes
      .map(([name]) => lowerCase(name))
      .filter((name) => server.configuration.get(name) !== null)
    audit(session, server, CONFIG_SET.info, fault === null ? 'allowed' : 'failed', names.join(' '))
    if (fault === null) {
      if (changes.some(([name]) => lowerCase(name) === 'notify-keyspace-events'))
        server.pubsub.shareNotificationFlags()
      return OK
    }
    if (fault.kind === 'unknown') {
      return error(`ERR Unknown option or number of arguments for CONFIG SET - '${fault.name}'`)
    }
    return error(`ERR CONFIG SET failed (possibly related to argument '${fault.name}') - ${fault.reason}`)
  },
}

const CONFIG_RESETSTAT: RedisCommandSpec = {
  info: describeCommand({
    name: 'config|resetstat',
    arity: 2,
    flags: ADMIN_FLAGS,
    categories: [],
    since: '2.0.0',
    summary: "Sets the counters of INFO's Stats section to zero.",
    group: 'server',
  }),
  run: (_session, _args, server) => {
    const { counters } = server
    counters.connectionsReceived = 0
    counters.connectionsRejected = 0
    counters.commandsProcessed = 0
    counters.errorReplies = 0
    counters.expiredKeys = 0
    counters.slowSubscribersClosed = 0
    counters.inputBytes = 0
    counters.outputBytes = 0
    server.statistics.resetCounts()
    return OK
  },
}

const CONFIG_REWRITE: RedisCommandSpec = {
  info: describeCommand({
    name: 'config|rewrite',
    arity: 2,
    flags: ADMIN_FLAGS,
    categories: [],
    since: '2.8.0',
    summary: 'Rejected: changes are not written to a file.',
    group: 'server',
  }),
  run: () => NO_CONFIG_FILE,
}

const CONFIG_HELP: RedisCommandSpec = {
  info: describeCommand({
    name: 'config|help',
    arity: 2,
    flags: ['loading', 'stale'],
    categories: [],
    since: '5.0.0',
    summary: 'Lists the subcommands.',
    group: 'server',
  }),
  run: () =>
    helpReply('CONFIG', [
      ['GET <pattern> [<pattern> ...]', 'Return the parameters whose names match.'],
      ['SET <name> <value> [<name> <value> ...]', 'Change parameters until the process ends.'],
      ['RESETSTAT', 'Reset the counters of INFO.'],
      ['REWRITE', 'Rejected: there is no configuration file to write.'],
    ]),
}

export const CONFIG: RedisCommandSpec = {
  info: describeCommand({
    name: 'config',
    arity: -2,
    flags: [],
    categories: [],
    since: '2.0.0',
    summary: 'A container for commands about the configuration.',
    group: 'server',
    complexity: 'Depends on the subcommand.',
  }),
  run: () => wrongArity('config'),
  subcommands: [CONFIG_GET, CONFIG_HELP, CONFIG_RESETSTAT, CONFIG_REWRITE, CONFIG_SET],
}
