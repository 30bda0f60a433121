/** The commands that begin, guard and end a transaction. */
import { error, OK } from '../../state/keys/reply.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

const NESTED = error('ERR MULTI calls can not be nested')

/** MULTI: queues the following commands until EXEC. */
export const MULTI: RedisCommandSpec = {
  info: describeCommand({
    name: 'multi',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    categories: ['@transaction'],
    summary: 'Begins a transaction: commands are queued until EXEC.',
    since: '1.2.0',
    group: 'transactions',
  }),
  run: (session) => {
    if (session.transaction.isOpen) return NESTED
    session.transaction.begin()
    return OK
  },
}

/** EXEC: executes the queued commands atomically, as one log entry. */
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

const NOT_OPEN = error('ERR DISCARD without MULTI')

/** DISCARD: drops the queued commands and the watched keys. */
export const DISCARD: RedisCommandSpec = {
  info: describeCommand({
    name: 'discard',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    categories: ['@transaction'],
    summary: 'Discards the queued commands of a transaction.',
    since: '2.0.0',
    group: 'transactions',
    complexity: 'O(N) where N is the number of queued commands',
  }),
  run: (session) => (session.transaction.take() === null ? NOT_OPEN : OK),
}

/** WATCH key [key …]: the next EXEC aborts if one of the keys has changed. */
export const WATCH: RedisCommandSpec = {
  info: {
    ...describeCommand({
      name: 'watch',
      arity: -2,
      flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
      categories: ['@transaction'],
      summary: 'Aborts the next EXEC if one of the keys changes.',
      since: '2.2.0',
      group: 'transactions',
      complexity: 'O(1) per key; one log entry if a key does not exist',
    }),
    keys: { first: 1, last: -1, step: 1 },
  },
  run: 'watch',
}

/** UNWATCH: clears all watched keys. Inside a transaction it runs too late to have an effect. */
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
