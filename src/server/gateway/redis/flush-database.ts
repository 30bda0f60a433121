/**
 * FLUSHDB at the gateway. If a group refuses because the database is too large for one command (state/keys/keyspace/flush.ts), the keys are
 * deleted in batches. That is not atomic, but every key that existed before the command is gone when it returns.
 */
import type { ByteString } from '../../../base/bytes.ts'
import { internalCommand, type ParsedCommand } from '../../../redis/data-request.ts'
import { MEMORY_LIMIT_EXCEEDED } from '../../../state/keys/command-limits.ts'
import { FLUSH_TOO_LARGE } from '../../../state/keys/keyspace/flush.ts'
import { isError, OK, type Reply } from '../../../state/keys/reply.ts'

const BATCH_KEYS = '1000'

export async function flushDatabase(
  command: ParsedCommand,
  execute: (command: ParsedCommand) => Promise<Reply>,
): Promise<Reply> {
  const reply = await execute(command)
  if (!isError(reply) || ![FLUSH_TOO_LARGE.text, MEMORY_LIMIT_EXCEEDED.text].includes(reply.text))
    return reply
  const run = (...args: readonly ByteString[]): Promise<Reply> =>
    execute(internalCommand(args, command.database))
  let cursor = '0'
  do {
    const page = await run('scan', cursor, 'count', BATCH_KEYS)
    if (isError(page)) return page
    const [next, keys] = page as readonly [ByteString, readonly ByteString[]]
    if (keys.length > 0 && isError(await run('unlink', ...keys))) {
      // Retry key by key, because the batch may not fit into memory, or a slot migration may have split it between two groups.
      const failure = (await Promise.all(keys.map((key) => run('unlink', key)))).find(isError)
      if (failure !== undefined) return failure
    }
    cursor = next
  } while (cursor !== '0')
  return OK
}
