/** MONITOR */
import { OK } from '../../state/keys/reply.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

export const MONITOR: RedisCommandSpec = {
  info: describeCommand({
    name: 'monitor',
    arity: 1,
    flags: ['admin', 'noscript', 'loading', 'stale'],
    categories: [],
    summary: 'Streams the commands that the clients of this node send.',
    since: '1.0.0',
    group: 'server',
  }),
  run: (session, _args, server) => {
    server.monitors.add(session)
    return OK
  },
}
