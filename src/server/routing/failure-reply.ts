/** Error replies that the gateway builds from a `StorageError`. A caller in the process can recover that error, with its hint. */
import { redisErrorLine } from '../../base/errors/error-edges.ts'
import type { StorageError } from '../../base/errors/errors.ts'
import { type ErrorReply, error, isError, type Reply } from '../../state/keys/reply.ts'

const failures = new WeakMap<ErrorReply, StorageError>()

export function failureReply(failure: StorageError): ErrorReply {
  const reply = error(redisErrorLine(failure))
  failures.set(reply, failure)
  return reply
}

export function failureOfReply(reply: Reply): StorageError | undefined {
  return isError(reply) ? failures.get(reply) : undefined
}
