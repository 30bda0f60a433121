/** Applies a connection's permissions, limits and database to the Redis commands inside a HOLDFAST.CALL. */
import type { ByteString } from '../../base/bytes.ts'
import { type ErrorReply, error } from '../../state/keys/reply.ts'
import type { TableEntry } from '../command-table.ts'
import type { RedisConnectionOptions } from '../connection-contract.ts'
import type { DataRequest, ParsedCommand } from '../data-request.ts'
import { unknownCommand } from '../redis-errors.ts'
import { authorize } from './authorization.ts'

/** The internal commands with which a gateway implements WATCH. */
const WATCH_STEPS: ReadonlySet<string> = new Set(['holdfast.revisions', 'holdfast.watch'])
const WIDE_CHARACTER = /[\u0100-\uffff]/
const NOT_BYTES = error('ERR arguments must be byte strings')
const TOO_LONG = error('ERR string exceeds maximum allowed size (proto-max-bulk-len)')

/** The error that the connection would return if the client sent the request as plain commands, or null. */
export function refusalOf(
  { session, server, table }: Pick<RedisConnectionOptions, 'session' | 'server' | 'table'>,
  request: DataRequest,
): ErrorReply | null {
  const nowMs = server.monotonicMs()
  for (const args of plainCommandsOf(request)) {
    // Reject arguments that are not byte strings, so that the ACL check and the state machine see the same bytes.
    if (!args.every(isByteString)) return NOT_BYTES
    const entry = table.describe(args[0] as ByteString) as TableEntry | null
    const refusal = entry === null ? unknownCommand(args) : authorize(session, server, entry, args, nowMs)
    if (refusal !== null) return refusal
    if (args.some(({ length }) => length > server.configuration.maxBulkBytes)) return TOO_LONG
  }
  return null
}

function isByteString(arg: unknown): boolean {
  return typeof arg === 'string' && !WIDE_CHARACTER.test(arg)
}

function plainCommandsOf(request: DataRequest): readonly (readonly ByteString[])[] {
  if (request.kind === 'command') return [plainCommandOf(request)]
  const watches = request.watches.map(({ key }) => ['watch', key])
  // A commit of rows alone needs only their grants.
  if (request.watches.length + request.commands.length === 0) return []
  return [...watches, ['multi'], ...request.commands.map(plainCommandOf), ['exec']]
}

function plainCommandOf({ info, args }: ParsedCommand): readonly ByteString[] {
  return WATCH_STEPS.has(info.name) ? args.with(0, 'watch') : args
}

export function inDatabase(request: DataRequest, database: number): DataRequest {
  if (database === 0) return request
  if (request.kind === 'command') return { ...request, database }
  const commands = request.commands.map((command): ParsedCommand => ({ ...command, database }))
  return { ...request, commands, watches: request.watches.map((watch) => ({ ...watch, database })) }
}
