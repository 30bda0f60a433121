/** Executes the library's Redis commands in order, as one connection would. */
import type { ByteString } from '../../base/bytes.ts'
import { blockingRequestOf } from '../../redis/blocking-request.ts'
import { isCheapRead } from '../../redis/cheap-reads.ts'
import type { TableEntry } from '../../redis/command-table.ts'
import { type DataRequest, isPublish, type ParsedCommand } from '../../redis/data-request.ts'
import { REDIS_COMMANDS } from '../../redis/redis-commands.ts'
import { ClientTransaction } from '../../redis/transactions/client-transaction.ts'
import { commandKeys, mayHaveSeveralKeys } from '../../state/keys/command-keys.ts'
import { type ErrorReply, isError, type Reply } from '../../state/keys/reply.ts'
import { isAboutAllKeys } from '../../state/keys/slots/command-slots.ts'
import { invalidArgument } from '../arguments.ts'
import type { OperationContext } from './context.ts'

export type KeyOperations = {
  command(args: ByteString[]): Promise<Reply>
  /** As `command`, but outside the handle's call order, so that no slow call delays it. */
  unorderedCommand(args: ByteString[]): Promise<Reply>
  /** The keys that a command may change. Executes nothing. */
  commandKeys(args: ByteString[]): Promise<readonly ByteString[]>
  transaction(commands: ByteString[][]): Promise<Reply>
  /**
   * Waits until a blocking command may find data (see `KeySession.awaitData`). With `isBrief`, it checks once and does not
   * wait.
   */
  wait(args: ByteString[], isBrief?: boolean): Promise<Reply>
}

export function keyOperations({ keys, requestId, signal, crossSlotCalls }: OperationContext): KeyOperations {
  const submit = (request: DataRequest): Promise<Reply> =>
    keys.execute(requestId === null ? request : { ...request, tag: requestId })
  const observed = async (commands: readonly ParsedCommand[], sent: Promise<Reply>): Promise<Reply> => {
    const reply = await sent
    // A denied or malformed call must not pin the key slots.
    if (crossSlotCalls.isObserving && (!isError(reply) || reply.text.startsWith('CROSSSLOT')))
      crossSlotCalls.observe(commands.flatMap(({ info, args }) => commandKeys(info, args)))
    return reply
  }
  const command: KeyOperations['command'] = async (args) => {
    const entry = resolveCommand(args)
    if (entry.kind === 'error') return entry
    const [{ info }, parsed] = [entry, parseCommand(entry, args)]
    const sent = isDeduplicated(entry) || isCheapRead(info.name, args) ? submit(parsed) : keys.execute(parsed)
    return mayHaveSeveralKeys(info) ? observed([parsed], sent) : sent
  }
  return {
    command,
    unorderedCommand: command,
    async commandKeys(args) {
      const entry = resolveCommand(args)
      return entry.kind === 'error' || entry.isRead ? [] : commandKeys(entry.info, args)
    },
    async wait(args, isBrief) {
      const entry = resolveCommand(args)
      if (entry.kind === 'error') return entry
      const request = entry.mayBlock ? blockingRequestOf(parseCommand(entry, args)) : null
      // Wait only on keys that the ACL check covered. The state machine has not validated these arguments, and the ACL check
      // covers only the keys that `commandKeys` finds in them.
      const checked = new Set(commandKeys(entry.info, args))
      if (request === null || request.keys.length === 0 || !request.keys.every((key) => checked.has(key)))
        throw invalidArgument('a wait requires a valid blocking command')
      return keys.awaitData({ ...request, timeoutMs: isBrief === true ? 1 : 0 }, signal)
    },
    async transaction(given) {
      if (!Array.isArray(given)) throw invalidArgument('transaction() takes an array of commands')
      const limits = new ClientTransaction<TableEntry>()
      limits.begin()
      const commands: ParsedCommand[] = []
      for (const args of given) {
        const entry = resolveCommand(args)
        if (entry.kind === 'error') return entry
        commands.push(parseCommand(entry, args))
        const queued = limits.add(entry, args)
        if (isError(queued)) return queued
      }
      return commands.length === 0
        ? []
        : observed(commands, submit({ kind: 'transaction', watches: [], commands }))
    },
  }
}

/**
 * Whether a request ID can deduplicate the command. It cannot for a command on the whole keyspace, which writes a log entry
 * in each group, or for PUBLISH, which writes none.
 */
export function isDeduplicated({ info, isRead }: TableEntry): boolean {
  return !isRead && !isAboutAllKeys(info) && !isPublish(info)
}

export function resolveCommand(args: readonly ByteString[]): TableEntry | ErrorReply {
  if (!Array.isArray(args) || args.length === 0 || !args.every((arg) => typeof arg === 'string'))
    throw invalidArgument('a command is an array that starts with its name')
  return REDIS_COMMANDS.resolve(args)
}

export function parseCommand({ info, run }: TableEntry, args: readonly ByteString[]): ParsedCommand {
  if (run !== null)
    throw invalidArgument(`'${info.name}' is a connection or server command; send it with a Redis client`)
  return { kind: 'command', info, args: args.with(0, info.name), mayBeStale: false }
}
