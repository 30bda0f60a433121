/**
 * What a blocking command waits for. The state machine executes such a command without blocking and validates its
 * arguments; the gateway repeats it when the keys change (server/gateway/redis/blocking).
 */
import type { ByteString } from '../base/bytes.ts'
import type { Reply } from '../state/keys/reply.ts'
import type { ParsedCommand } from './data-request.ts'
import { lowerCase } from './lower-case.ts'

export type BlockingRequest = {
  readonly command: ParsedCommand
  readonly type: 'list' | 'zset' | 'stream' | 'queue'
  readonly keys: readonly ByteString[]
  /** 0: no timeout. */
  readonly timeoutMs: number
  /** The consumer group of XREADGROUP; null for other commands. */
  readonly consumerGroup: ByteString | null
}

export interface BlockedCommand {
  /** Ends the wait with this reply, unless an attempt that is already under way succeeds. */
  interrupt(reply: Reply): void
}

/** Null if the command does not ask to block. */
export function blockingRequestOf(command: ParsedCommand): BlockingRequest | null {
  const { args } = command
  const { name } = command.info
  if (name === 'xread' || name === 'xreadgroup') return streamRequestOf(command)
  const type = name === 'holdfast.qwait' ? 'queue' : name.startsWith('bz') ? 'zset' : 'list'
  const hasKeyCount = name === 'blmpop' || name === 'bzmpop'
  const isMove = name === 'blmove' || name === 'brpoplpush'
  const keys = hasKeyCount
    ? args.slice(3, 3 + Number(args[2]))
    : args.slice(1, isMove || type === 'queue' ? 2 : -1)
  return { command, type, keys, timeoutMs: blockingTimeoutMs(args) as number, consumerGroup: null }
}

/** For a command that can block. 0: no timeout. Null: it does not ask to block. */
export function blockingTimeoutMs(args: readonly ByteString[]): number | null {
  const name = lowerCase(args[0] as ByteString)
  if (name.startsWith('xread')) return streamOptionsOf(args)?.timeoutMs ?? null
  return Math.ceil(Number(args.at(name.endsWith('mpop') ? 1 : -1)) * 1_000)
}

function streamRequestOf(command: ParsedCommand): BlockingRequest | null {
  const options = streamOptionsOf(command.args)
  if (options === null || options.timeoutMs === null) return null
  return { ...options, command, type: 'stream', timeoutMs: options.timeoutMs }
}

type StreamOptions = Pick<BlockingRequest, 'keys' | 'consumerGroup'> & { readonly timeoutMs: number | null }

/** Parses the options of XREAD and XREADGROUP. Null if the arguments are malformed. */
export function streamOptionsOf(args: readonly ByteString[]): StreamOptions | null {
  let timeoutMs: number | null = null
  let consumerGroup: ByteString | null = null
  for (let at = 1; at < args.length; at++) {
    const option = lowerCase(args[at] as ByteString)
    if (option === 'block') timeoutMs = Number(args[++at])
    else if (option === 'count') at += 1
    else if (option === 'group') {
      consumerGroup = args[at + 1] ?? null
      at += 2
    } else if (option === 'streams') {
      const count = (args.length - at - 1) / 2
      return Number.isInteger(count)
        ? { keys: args.slice(at + 1, at + 1 + count), timeoutMs, consumerGroup }
        : null
    }
  }
  return null
}

/** The reply of an attempt that found no data. */
export function isEmptyReply(reply: Reply): boolean {
  return reply === null || (typeof reply === 'object' && 'kind' in reply && reply.kind === 'nilArray')
}
