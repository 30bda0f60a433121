/** EXEC: executes the queued commands atomically, as one log entry. */
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

export const EXEC: RedisCommandSpec = {
  info: describeCommand({
    name: 'exec',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'skip_slowlog'],
    categories: ['@transaction'],
    summary: 'Executes the queued commands atomically, unless a watched key has changed.',
    since: '1.2.0',
    group: 'transactions',
    complexity: 'Depends on the queued commands.',
  }),
  run: 'exec',
}
