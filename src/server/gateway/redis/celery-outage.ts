/**
 * A Celery worker exits on any error reply from its broker, but reconnects after a lost connection. So the gateway reports an outage
 * to Celery by closing the connection. Other clients must get the error, because many of them resend a write after a lost connection.
 *
 * Celery does not identify itself. It is recognised by its client library and by the default key names of its transport, Kombu.
 */

import type { DataRequest } from '../../../redis/data-request.ts'
import type { RedisSession } from '../../../redis/redis-session.ts'
import { commandKeys } from '../../../state/keys/command-keys.ts'
import { isError, type Reply } from '../../../state/keys/reply.ts'

type Respond = (reply: Reply) => void

const OUTAGE = /^(CLUSTERDOWN|TRYAGAIN|ERR \d+ outcomeUnknown)\b/
/** Not anchored at the start, because of Kombu's `global_keyprefix`. */
const BOOKKEEPING_KEY = /_kombu\.binding\.|unacked(_index|_mutex)?$/
/** Between a queue's name and a priority. */
const PRIORITY_SEPARATOR = '\x06\x16'

/** Wraps `respond`, so that an outage closes the connection if the request is Celery's. */
export function closingOnCeleryOutage(
  session: Pick<RedisSession, 'libraryName'>,
  connection: { destroy(): void },
  request: DataRequest,
  respond: Respond,
): Respond {
  if (!session.libraryName.startsWith('redis-py')) return respond
  return (reply) => {
    if (isError(reply) && OUTAGE.test(reply.text) && hasKombuKey(request)) connection.destroy()
    respond(reply)
  }
}

function hasKombuKey(request: DataRequest): boolean {
  return (request.kind === 'command' ? [request] : request.commands)
    .flatMap(({ info, args }) => commandKeys(info, args))
    .some((key) => key.includes(PRIORITY_SEPARATOR) || BOOKKEEPING_KEY.test(key))
}
