/** Converts a Redis error reply to the library's error. */
import { HoldfastError } from '../api/holdfast-error.ts'
import { bytesToUtf8 } from '../base/bytes.ts'
import type { ErrorReply } from '../kv/reply.ts'

/** The reply of a node of release 0.4 to a queue command. */
const QUEUES_UNKNOWN =
  /^ERR unknown command 'holdfast\.q(add|claim|renew|complete|release|retry|remove|(un)?schedule|fire|get|list|stats|wait)'/i
/** The reply of a node of release 0.5 to the commands of cluster version 6. */
const QUEUE_CONTROLS_UNKNOWN = /^ERR unknown command 'holdfast\.q(enqueue|lease|start|configure|clear)'/i

/** An error line is `PREFIX message`, or `PREFIX 2002 diskFull: message` for an error of the catalogue. */
export function errorOf({ text }: ErrorReply): HoldfastError {
  const line = bytesToUtf8(text)
  if (QUEUES_UNKNOWN.test(line))
    return new HoldfastError({
      code: 'clusterVersionTooLow',
      message: 'queues require release 0.5 on every node; nothing was changed',
    })
  if (QUEUE_CONTROLS_UNKNOWN.test(line)) return queueControlsMissing()
  const [, prefix = 'ERR', name, message = line] = /^(\S+) (?:\d{4} (\w+): )?(.*)$/s.exec(line) ?? []
  return new HoldfastError({ code: name ?? prefix, message })
}

export function queueControlsMissing(): HoldfastError {
  return new HoldfastError({
    code: 'clusterVersionTooLow',
    message: 'this queue feature requires release 0.6 on every node; nothing was changed',
  })
}
