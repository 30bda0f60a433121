/** The requests that a connection sends to the state machine. */

import assert from 'node:assert/strict'
import type { ByteString } from '../base/bytes.ts'
import type {
  AtomicCommand,
  ClientCommand,
  DedupTag,
  ScriptCaller,
  WatchedKey,
} from '../state/keys/command.ts'
import type { CommandInfo } from '../state/keys/command-info.ts'
import { kvCommands } from '../state/keys/command-table.ts'
import { carriedCommands } from '../state/keys/outbox/outbox-command.ts'
import type { Reply } from '../state/keys/reply.ts'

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
  /** For a read: receives its reply, in command order. If it returns true, the read is repeated in place through the log. */
  readonly needsLog?: (reply: Reply) => boolean
  /** For a read: the command that replaces it in the log. It must need no further privilege. */
  readonly logged?: Pick<ParsedCommand, 'info' | 'args'>
}

/** The request of EXEC. The reply is an array with one reply per command, a nil array, or one error for the transaction. */
export type ParsedTransaction = {
  readonly kind: 'transaction'
  readonly watches: readonly WatchedKey[]
  readonly commands: readonly ParsedCommand[]
  /** The client's request id (HOLDFAST.ONCE). */
  readonly tag?: DedupTag
  readonly caller?: ScriptCaller
  /** Set for an atomic commit, whose reply is an encoded `AtomicOutcome`. */
  readonly atomic?: AtomicCommand['atomic']
}

export type DataRequest = ParsedCommand | ParsedTransaction

/** A position in a connection's command order. Later requests wait until it is released. */
export type ReservedPosition = {
  /** Resolves when all earlier requests are submitted. */
  readonly reached: Promise<void>
  /** Submits an authorized request. Call it between `reached` and `release`. */
  readonly execute: (request: DataRequest) => Promise<Reply>
  readonly release: () => void
}

/** Reserves the next position until `use` releases it or ends. `bytes` is the size of the request, for backpressure. */
export type ReservePosition = <Result>(
  use: (position: ReservedPosition) => Promise<Result>,
  bytes?: number,
) => Promise<Result>

export function rowBytesOf({ atomic }: ParsedTransaction): number {
  let bytes = 0
  for (const { args } of [...(atomic?.shards ?? []), ...carriedCommands(atomic?.outbox)])
    for (const { length } of args) bytes += length
  return bytes
}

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
