/** UNWATCH: clears all watched keys. Inside a transaction it runs too late to have an effect. */
import { OK } from '../../kv/reply.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

export const UNWATCH: RedisCommandSpec = {
  info: describeCommand({
    name: 'unwatch',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    categories: ['@transaction'],
    summary: 'Clears the watched keys of the connection.',
    since: '2.2.0',
    group: 'transactions',
  }),
  run: (session) => {
    session.transaction.unwatch()
    return OK
  },
}
