/** RESUME: retries failed storage immediately, without waiting for the backoff. */
import { redisErrorLine } from '../../base/errors/error-edges.ts'
import { error, OK } from '../../kv/reply.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

export const RESUME: RedisCommandSpec = {
  info: describeCommand({
    name: 'resume',
    arity: 1,
    flags: ['admin', 'noscript', 'loading', 'stale', 'no_multi'],
    categories: [],
    since: '0.1.0',
    summary: 'Retries storage recovery immediately and returns the result.',
    group: 'server',
  }),
  run: (_session, _args, server) => ({
    kind: 'late',
    reply: server.resumeStorage().then((left) => (left === null ? OK : error(redisErrorLine(left)))),
  }),
}
