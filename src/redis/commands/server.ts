/** The small commands that report on the server. */

import { REDIS_VERSION } from '../../base/version.ts'
import type { Reply } from '../../state/keys/reply.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

/** TIME: this server's clock, as seconds and microseconds. */
export const TIME: RedisCommandSpec = {
  info: describeCommand({
    name: 'time',
    arity: 1,
    flags: ['loading', 'stale', 'fast'],
    categories: [],
    summary: 'Returns the time of the server that the client is connected to.',
    since: '2.6.0',
    group: 'server',
  }),
  run: (_session, _args, server) => {
    const wallMs = server.wallMs()
    return [String(Math.floor(wallMs / 1000)), String((wallMs % 1000) * 1000)]
  },
}

/** LOLWUT: reports the compatible Redis version and identifies Holdfast. */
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
