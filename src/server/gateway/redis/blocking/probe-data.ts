/**
 * Checks whether a blocking command would find data, without taking any. The library waits this way and then sends the
 * command under its own request ID, so that neither an abort nor the loss of a gateway can lose an element.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import { type BlockingRequest, isEmptyReply } from '../../../../redis/blocking-request.ts'
import { internalCommand, type ParsedCommand } from '../../../../redis/data-request.ts'
import { isError, type MapReply, type Reply, type StatusReply } from '../../../../state/keys/reply.ts'

type Execute = (command: ParsedCommand) => Promise<Reply>

/**
 * Resolves with the arguments to attempt, or null if there is no data. `command` is the request's command, with XREAD's `$`
 * resolved if it has one.
 */
export async function probeData(
  request: BlockingRequest,
  command: ParsedCommand,
  execute: Execute,
): Promise<Reply> {
  const { type, keys, consumerGroup } = request
  // The client keeps the resolved IDs, so that it misses no entry if it has to wait on another node.
  if (command !== request.command) return command.args
  const read = (...args: ByteString[]): Promise<Reply> => execute(internalCommand(args, command.database))
  if (type === 'queue' || (type === 'stream' && consumerGroup === null))
    return isEmptyReply(await execute(command)) ? null : command.args
  const hasData = async (key: ByteString): Promise<boolean> => {
    if (consumerGroup !== null) return hasUndelivered(key, consumerGroup, read)
    const reply = await read('type', key)
    return isError(reply) || (reply as StatusReply).text === type
  }
  return (await Promise.all(keys.map(hasData))).includes(true) ? command.args : null
}

/**
 * Whether the consumer group has undelivered entries. Also true after an error or if the group is gone, so that the client's
 * own attempt reports the error.
 */
async function hasUndelivered(
  key: ByteString,
  group: ByteString,
  read: (...args: ByteString[]) => Promise<Reply>,
): Promise<boolean> {
  const groups = await read('xinfo|groups', 'groups', key)
  if (!Array.isArray(groups)) return true
  const lastId = (groups as readonly MapReply[])
    .map(({ entries }) => new Map(entries))
    .find((fields) => fields.get('name') === group)
    ?.get('last-delivered-id')
  if (typeof lastId !== 'string') return true
  const entries = await read('xrange', key, `(${lastId}`, '+', 'count', '1')
  return !Array.isArray(entries) || entries.length > 0
}
