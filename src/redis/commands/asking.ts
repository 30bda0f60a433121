/** ASKING: clients send it after an ASK redirect. Holdfast never redirects. */
import { OK } from '../../kv/reply.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

export const ASKING: RedisCommandSpec = {
  info: describeCommand({
    name: 'asking',
    arity: 1,
    flags: ['fast'],
    summary: 'Does nothing: every node takes every command.',
    since: '3.0.0',
    group: 'cluster',
  }),
  run: () => OK,
}
