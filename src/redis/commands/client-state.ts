/** CLIENT REPLY, PAUSE, UNPAUSE and UNBLOCK. */
import type { ByteString } from '../../base/bytes.ts'
import type { CommandFlag } from '../../state/keys/command-info.ts'
import { NOT_AN_INTEGER, SYNTAX_ERROR } from '../../state/keys/errors.ts'
import { parseInteger } from '../../state/keys/numbers/integers.ts'
import { error, NIL_ARRAY, OK } from '../../state/keys/reply.ts'
import { lowerCase } from '../lower-case.ts'
import { describeCommand, type RedisCommandHandler, type RedisCommandSpec } from '../redis-command-spec.ts'

const BAD_TIMEOUT = error('ERR timeout is not an integer or out of range')
const NEGATIVE_TIMEOUT = error('ERR timeout is negative')
const BAD_PAUSE_MODE = error('ERR CLIENT PAUSE mode must be WRITE or ALL')
const BAD_UNBLOCK_REASON = error('ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR')
const UNBLOCKED = error('UNBLOCKED client unblocked via CLIENT UNBLOCK')
/** The maximum duration of a pause. Longer pauses are clamped, because timer delays are limited. */
const PAUSE_MS_MAX = 24 * 3_600_000

const PLAIN: readonly CommandFlag[] = ['noscript', 'loading', 'stale']
const ADMIN: readonly CommandFlag[] = ['admin', ...PLAIN]

function subcommand(
  name: string,
  arity: number,
  since: string,
  flags: readonly CommandFlag[],
  summary: string,
  run: RedisCommandHandler,
): RedisCommandSpec {
  return { info: describeCommand({ name: `client|${name}`, arity, flags, since, summary }), run }
}

export const CLIENT_PAUSE = subcommand(
  'pause',
  -3,
  '3.0.0',
  ADMIN,
  'Pauses all client commands, or only writes, for the given milliseconds.',
  (_session, args, server) => {
    const mode = args[3] === undefined ? 'all' : lowerCase(args[3])
    if (args.length > 4) return SYNTAX_ERROR
    if (mode !== 'all' && mode !== 'write') return BAD_PAUSE_MODE
    const durationMs = parseInteger(args[2] as ByteString)
    if (durationMs === null) return BAD_TIMEOUT
    if (durationMs < 0) return NEGATIVE_TIMEOUT
    server.pauseClients(Math.min(Number(durationMs), PAUSE_MS_MAX), mode)
    return OK
  },
)

export const CLIENT_REPLY = subcommand(
  'reply',
  3,
  '3.2.0',
  PLAIN,
  'Disables, skips or enables replies on this connection.',
  (session, args) => {
    const mode = lowerCase(args[2] as ByteString)
    if (mode !== 'on' && mode !== 'off' && mode !== 'skip') return SYNTAX_ERROR
    // SKIP has no effect while replies are off.
    if (mode !== 'skip' || session.replies !== 'off') session.replies = mode
    return OK
  },
)

export const CLIENT_UNBLOCK = subcommand(
  'unblock',
  -3,
  '5.0.0',
  ADMIN,
  'Ends the blocking command of a client of this node.',
  (_session, args, server) => {
    const reason = args[3] === undefined ? 'timeout' : lowerCase(args[3])
    if (args.length > 4) return SYNTAX_ERROR
    if (reason !== 'timeout' && reason !== 'error') return BAD_UNBLOCK_REASON
    const id = parseInteger(args[2] as ByteString)
    if (id === null) return NOT_AN_INTEGER
    const blocked = [...server.sessions()].find((session) => session.id === id)?.blocked ?? null
    blocked?.interrupt(reason === 'error' ? UNBLOCKED : NIL_ARRAY)
    return blocked === null ? 0 : 1
  },
)

export const CLIENT_UNPAUSE = subcommand(
  'unpause',
  2,
  '6.2.0',
  ADMIN,
  'Ends a pause.',
  (_session, _args, server) => {
    server.unpauseClients()
    return OK
  },
)
