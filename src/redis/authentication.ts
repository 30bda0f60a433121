/** The user of a connection, and the login behind AUTH and HELLO. */

import type { ByteString } from '../base/bytes.ts'
import { redisErrorLine } from '../base/errors/error-edges.ts'
import { type Login, type Origin, type Principal, UNKNOWN_USER } from '../state/auth/access.ts'
import { error, type Reply } from '../state/keys/reply.ts'
import { clientLine } from './commands/client-line.ts'
import type { LateReply } from './redis-command-spec.ts'
import { WRONG_PASSWORD } from './redis-errors.ts'
import type { RedisSession } from './redis-session.ts'
import type { ServerFacts } from './server-facts.ts'

/** Null until the connection authenticates, unless the node has no password. */
export function principalOf(session: RedisSession, server: ServerFacts): Principal | null {
  return session.principal ?? server.access.anonymous
}

export function needsAuthentication(session: RedisSession, server: ServerFacts): boolean {
  return principalOf(session, server) === null
}

export function originOf({ remoteAddress }: { readonly remoteAddress: string }): Origin {
  return { protocol: 'redis', address: remoteAddress.slice(0, remoteAddress.lastIndexOf(':')) }
}

/** `command`: its name as the client typed it. Replies with `onSuccess()`. After a failure the connection keeps its previous user. */
export function logIn(
  session: RedisSession,
  server: ServerFacts,
  [command, user, password]: readonly [command: ByteString, user: ByteString, password: ByteString],
  onSuccess: () => Reply,
): Reply | LateReply {
  const finish = (login: Login): Reply => {
    if (login.kind === 'unavailable') return error(redisErrorLine(login.error))
    if (login.kind === 'accepted') {
      session.principal = login.principal
      session.confirmedAtMs = Number.NaN
      return onSuccess()
    }
    const client = clientLine(session, server.monotonicMs()).trimEnd()
    const name = server.access.permissionsOf(user) === null ? UNKNOWN_USER : user
    server.aclLog.add({
      reason: 'auth',
      context: 'toplevel',
      object: command,
      user: name,
      client,
    })
    return WRONG_PASSWORD
  }
  const login = server.access.authenticate(user, password, originOf(session))
  return login instanceof Promise
    ? { kind: 'late', isBarrier: true, reply: login.then(finish) }
    : finish(login)
}
