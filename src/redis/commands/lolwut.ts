/** LOLWUT: reports the compatible Redis version and identifies Holdfast. */

import { REDIS_VERSION } from '../../base/version.ts'
import type { Reply } from '../../kv/reply.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

export const LOLWUT: RedisCommandSpec = {
  info: describeCommand({
    name: 'lolwut',
    arity: -1,
    flags: ['readonly', 'fast'],
    categories: [],
    since: '5.0.0',
    summary: 'Returns the version.',
    group: 'server',
  }),
  run: (_session, _args, server) => {
    const text = `Redis ver. ${REDIS_VERSION} (Holdfast ${server.identity.holdfastVersion})\n`
    return { kind: 'verbatim', format: 'txt', text } satisfies Reply
  },
}
