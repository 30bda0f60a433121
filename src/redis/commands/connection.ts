/** The small commands that test a connection or change its state. */

import { wrongArity } from '../../state/keys/errors.ts'
import { parseDatabase } from '../../state/keys/keyspace/databases.ts'
import { OK, status } from '../../state/keys/reply.ts'
import { stopPushes } from '../monitoring/command-observers.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

const PONG = status('PONG')

/** PING [message]. */
export const PING: RedisCommandSpec = {
  info: describeCommand({
    name: 'ping',
    arity: -1,
    flags: ['fast'],
    summary: 'Returns PONG, or the message.',
    since: '1.0.0',
  }),
  run: ({ subscribed, protocol }, args) => {
    if (args.length > 2) return wrongArity('ping')
    return subscribed !== null && protocol === 2 ? ['pong', args[1] ?? ''] : (args[1] ?? PONG)
  },
}

/** ECHO message. */
export const ECHO: RedisCommandSpec = {
  info: describeCommand({
    name: 'echo',
    arity: 2,
    flags: ['loading', 'stale', 'fast'],
    summary: 'Returns the message.',
    since: '1.0.0',
  }),
  run: (_session, args) => args[1] as string,
}

/** SELECT index */
export const SELECT: RedisCommandSpec = {
  info: describeCommand({
    name: 'select',
    arity: 2,
    flags: ['loading', 'stale', 'fast'],
    summary: 'Selects one of the 16 databases for this connection.',
    since: '1.0.0',
  }),
  run: (session, args) => {
    const database = parseDatabase(args[1] as string)
    if (typeof database !== 'number') return database
    session.database = database
    return OK
  },
}

/** QUIT: replies OK after all earlier replies, then closes the connection. */
export const QUIT: RedisCommandSpec = {
  info: describeCommand({
    name: 'quit',
    arity: -1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'],
    summary: 'Closes the connection.',
    since: '1.0.0',
  }),
  run: (session) => {
    session.closesAfterReply = true
    return OK
  },
}

const RESET_DONE = status('RESET')

/** RESET: returns the connection to its initial state. */
export const RESET: RedisCommandSpec = {
  info: describeCommand({
    name: 'reset',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'],
    summary: 'Resets the connection state, including authentication.',
    since: '6.2.0',
  }),
  run: (session, _args, server) => {
    session.transaction.take()
    session.transaction.unwatch()
    stopPushes(session, server)
    session.database = 0
    session.replies = 'on'
    session.takesOldReads = false
    session.protocol = 2
    session.name = ''
    session.principal = server.access.anonymous
    return RESET_DONE
  },
}

/** ASKING: clients send it after an ASK redirect. Holdfast never redirects. */
export const ASKING: RedisCommandSpec = {
  info: describeCommand({
    name: 'asking',
    arity: 1,
    flags: ['fast'],
    summary: 'Does nothing: every node accepts every command.',
    since: '3.0.0',
    group: 'cluster',
  }),
  run: () => OK,
}

/** READONLY and READWRITE: allow or forbid stale reads on this connection. */
export const READONLY = makeSwitch(
  'readonly',
  true,
  'Allows stale reads from the local replica, including during a partition.',
)
export const READWRITE = makeSwitch('readwrite', false, 'Restores linearizable reads after READONLY.')

function makeSwitch(name: string, takesOldReads: boolean, summary: string): RedisCommandSpec {
  return {
    info: describeCommand({
      name,
      arity: 1,
      flags: ['loading', 'stale', 'fast'],
      summary,
      since: '3.0.0',
      group: 'cluster',
    }),
    run: (session) => {
      session.takesOldReads = takesOldReads
      return OK
    },
  }
}
