/** SCRUB: verifies all data of this node now, without waiting for the scheduled scrub. */
import { redisErrorLine } from '../../base/errors/error-edges.ts'
import { error, OK } from '../../kv/reply.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

export const SCRUB: RedisCommandSpec = {
  info: describeCommand({
    name: 'scrub',
    arity: 1,
    flags: ['admin', 'noscript', 'stale', 'no_multi'],
    categories: [],
    since: '0.2.0',
    summary: 'Verifies all data on this node and reports corruption and repairs.',
    group: 'server',
  }),
  run: (_session, _args, server) => ({
    kind: 'late',
    reply: server.scrubStorage().then((found) => (found === null ? OK : error(redisErrorLine(found)))),
  }),
}
