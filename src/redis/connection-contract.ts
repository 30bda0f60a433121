/** The interface between a Redis connection's state machine (redis-connection.ts) and the owner of its socket. */
import type { Buffer } from 'node:buffer'
import type { ByteString } from '../base/bytes.ts'
import type { CancelSignal } from '../base/cancellation.ts'
import type { MemoryLeases } from '../base/memory-lease.ts'
import type { Reply } from '../state/keys/reply.ts'
import type { BlockedCommand, BlockingRequest } from './blocking-request.ts'
import type { CallHandlerFactory } from './call-handler.ts'
import type { CommandTable, TableEntry } from './command-table.ts'
import type { ConnectionMemory, MemoryLimits } from './connection-memory.ts'
import type { DataRequest, ParsedCommand, ReservePosition } from './data-request.ts'
import type { SetTimer } from './heartbeats.ts'
import type { ImmediateReads } from './immediate-answers.ts'
import type { RedisSession } from './redis-session.ts'
import type { ServerFacts } from './server-facts.ts'

export type RedisConnectionOptions = {
  readonly session: RedisSession<TableEntry>
  readonly server: ServerFacts
  readonly table: CommandTable
  /** Executes a request on the state machine. Calls `respond` exactly once, synchronously or later. */
  readonly execute: (request: DataRequest, respond: (reply: Reply) => void) => void
  readonly reserve?: ReservePosition
  /** Repeats a blocking command until it finds data. Calls `respond` exactly once, after returning. */
  readonly block: (
    request: BlockingRequest,
    respond: (reply: Reply) => void,
    isClientGone: () => boolean,
  ) => BlockedCommand
  /** See `KeySession.awaitData`. */
  readonly awaitData?: (request: BlockingRequest, signal: CancelSignal) => Promise<Reply>
  /** Returns the factory for HOLDFAST.CALL handlers, or null until the node is ready to serve. */
  readonly callHandlers?: () => CallHandlerFactory | null
  /** Called for the plain data commands of `connect()`, whose connections all begin with a HOLDFAST.CALL. */
  readonly onLibraryCommand?: (command: ParsedCommand) => void
  /**
   * Serves reads synchronously, if that is currently possible. Valid until the connection executes another
   * request or returns.
   */
  readonly immediateReads?: () => ImmediateReads | null
  /** Writes to the socket. Called once per `receive` or event loop turn, unless the replies are very large. */
  readonly write: (bytes: ByteString) => void
  /** The bytes written but not yet passed to the operating system. */
  readonly bufferedBytes: () => number
  /** Runs `run` once, at the end of this event loop turn. */
  readonly endOfTurn: (run: () => void) => void
  /** Runs `run` once, in a later event loop turn. */
  readonly laterTurn: (run: () => void) => void
  /** Absent: the connection sends no heartbeats. */
  readonly setTimer?: SetTimer
  /** Pauses or resumes reading from the client. */
  readonly pauseChanged: (isPaused: boolean) => void
  /** Called when replies have been written, or the socket has sent some of them. */
  readonly onOutput?: () => void
  /** Flushes the output, then closes. Called once. */
  readonly end: () => void
  /** Closes immediately. Called once. */
  readonly destroy: () => void
  readonly limits?: MemoryLimits | undefined
  readonly workingMemory?: MemoryLeases
  readonly maxPipelined?: number
  /** The limit on buffered output. It must be at least the socket's high-water mark, or `drained` might never be called. */
  readonly maxOutputBytes?: number
}

export interface RedisConnection {
  readonly session: RedisSession<TableEntry>
  readonly memory: ConnectionMemory
  receive(chunk: Buffer): void
  /** The socket has drained its buffer. */
  drained(): void
  /** The client has half-closed: it sends nothing more, but may still read. */
  inputEnded(): void
  /** From now on a blocking command that finds no data closes the connection, so that the client retries elsewhere. */
  stopBlocking(): void
  /** Call when the users have changed. Closes the connection, after its pending replies, if it lost its access. */
  reauthorize(): void
  /** The socket has closed. Later replies are dropped. */
  closed(): void
  /** True while the owner must not read from the client. */
  readonly wantsPause: boolean
  /** Requests without a reply yet. */
  readonly pendingReplies: number
  /** The number of requests answered since the connection opened. */
  readonly answeredRequests: number
  /** Every request that the connection could execute has been answered, and its reply written. */
  readonly isQuiescent: boolean
}
