/** The operator's commands for this node's storage. */
import { redisErrorLine } from '../../base/errors/error-edges.ts'
import { error, OK } from '../../state/keys/reply.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

/** RESUME: retries failed storage immediately, without waiting for the backoff. */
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

/** SCRUB: verifies all data of this node now, without waiting for the scheduled scrub. */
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
