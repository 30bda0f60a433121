/**
 * WAIT and WAITAOF: the number of replicas that have this connection's writes.
 *
 * Replies are sent in request order, and a write is acknowledged only once it is durable on a majority of its
 * group. That many replicas therefore have the writes when this reply is sent, and the command does not wait
 * for more.
 */
import type { ByteString } from '../../base/bytes.ts'
import { NOT_AN_INTEGER } from '../../state/keys/errors.ts'
import { parseInteger } from '../../state/keys/numbers/integers.ts'
import { type ErrorReply, error } from '../../state/keys/reply.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

const BAD_TIMEOUT = error('ERR timeout is not an integer or out of range')
const NEGATIVE_TIMEOUT = error('ERR timeout is negative')
const NOT_IN_RANGE = error('ERR value is out of range, value must between 0 and 1')
const NOT_POSITIVE = error('ERR value is out of range, must be positive')

export const WAIT: RedisCommandSpec = {
  info: describeCommand({
    name: 'wait',
    arity: 3,
    flags: [],
    summary:
      'Returns the number of replicas, excluding one, that are known to have the writes of the connection.',
    since: '3.0.0',
    group: 'generic',
  }),
  run: (_session, args, server) => {
    const fault = checkTimeout(args[2] as ByteString)
    if (parseInteger(args[1] as ByteString) === null) return NOT_AN_INTEGER
    return fault ?? server.certainReplicas()
  },
}

export const WAITAOF: RedisCommandSpec = {
  info: describeCommand({
    name: 'waitaof',
    arity: 4,
    flags: ['noscript'],
    summary:
      'Returns the number of nodes that are known to have synced the writes of the connection to disk.',
    since: '7.2.0',
    group: 'generic',
  }),
  run: (_session, args, server) => {
    const local = parseInteger(args[1] as ByteString)
    const replicas = parseInteger(args[2] as ByteString)
    if (local === null || replicas === null) return NOT_AN_INTEGER
    if (local < 0 || local > 1) return NOT_IN_RANGE
    if (replicas < 0) return NOT_POSITIVE
    return checkTimeout(args[3] as ByteString) ?? [1, server.certainReplicas()]
  },
}

function checkTimeout(text: ByteString): ErrorReply | null {
  const timeoutMs = parseInteger(text)
  if (timeoutMs === null) return BAD_TIMEOUT
  return timeoutMs < 0 ? NEGATIVE_TIMEOUT : null
}
