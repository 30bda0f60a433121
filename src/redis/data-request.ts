/** The requests that a connection sends to the state machine. */
import assert from 'node:assert/strict'
import type { ByteString } from '../base/bytes.ts'
import type { ClientCommand, DedupTag, ScriptCaller, WatchedKey } from '../kv/command.ts'
import type { CommandInfo } from '../kv/command-info.ts'
import { kvCommands } from '../kv/command-table.ts'

export type ParsedCommand = {
  readonly kind: 'command'
  readonly info: CommandInfo
  /** `args[0]` is the lower-case name; the other arguments are as sent. The arity was checked. */
  readonly args: readonly ByteString[]
  /** The Redis database; 0 by default. */
  readonly database?: number
  /** Allows a stale read. */
  readonly mayBeStale: boolean
  /** The client's request id (HOLDFAST.ONCE). */
  readonly tag?: DedupTag
  readonly caller?: ScriptCaller
}

/** The request of EXEC. The reply is an array with one reply per command, a nil array, or one error for the transaction. */
export type ParsedTransaction = {
  readonly kind: 'transaction'
  readonly watches: readonly WatchedKey[]
  readonly commands: readonly ParsedCommand[]
  /** The client's request id (HOLDFAST.ONCE). */
  readonly tag?: DedupTag
  readonly caller?: ScriptCaller
}

export type DataRequest = ParsedCommand | ParsedTransaction

export function clientCommandOf({ args, database = 0, tag, caller }: ParsedCommand): ClientCommand {
  const session = tag ?? null
  if (caller !== undefined) return { kind: 'client', args, database, session, caller }
  return database === 0 ? { kind: 'client', args, session } : { kind: 'client', args, database, session }
}

/** A command that the gateway issues on a client's behalf. */
export function internalCommand(args: readonly ByteString[], database = 0): ParsedCommand {
  const spec = kvCommands.get(args[0] as ByteString)
  assert(spec !== undefined)
  return { kind: 'command', info: spec.info, args, database, mayBeStale: false }
}

export function isPublish({ name }: CommandInfo): boolean {
  return name === 'publish' || name === 'spublish'
}
