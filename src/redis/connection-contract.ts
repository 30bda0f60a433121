/** The interface between a Redis connection's state machine (redis-connection.ts) and the owner of its socket. */
import type { Buffer } from 'node:buffer'
import type { ByteString } from '../base/bytes.ts'
import type { Reply } from '../kv/reply.ts'
import type { BlockedCommand, BlockingRequest } from './blocking-request.ts'
import type { CommandTable, TableEntry } from './command-table.ts'
import type { ConnectionMemory, MemoryLimits } from './connection-memory.ts'
import type { DataRequest } from './data-request.ts'
import type { ImmediateReads } from './immediate-answers.ts'
import type { RedisSession } from './redis-session.ts'
import type { ServerFacts } from './server-facts.ts'

export type RedisConnectionOptions = {
  readonly session: RedisSession<TableEntry>
  readonly server: ServerFacts
  readonly table: CommandTable
  /** Carries out what is asked of the key machine; calls `respond` exactly once, now or later. */
  readonly execute: (request: DataRequest, respond: (reply: Reply) => void) => void
  /** Repeats a blocking command until it finds data. Calls `respond` exactly once, after returning. */
  readonly block: (
    request: BlockingRequest,
    respond: (reply: Reply) => void,
    isClientGone: () => boolean,
  ) => BlockedCommand
  /**
   * Answers reads inside the call, where that is possible at the moment; good until the connection executes
   * something else, or returns.
   */
  readonly immediateReads?: () => ImmediateReads | null
  /** Once per `receive` or turn, unless the replies are very large. */
  readonly write: (bytes: ByteString) => void
  /** What was written and is not yet with the operating system. */
  readonly bufferedBytes: () => number
  /** Runs once, when the events of this turn have been handled. */
  readonly endOfTurn: (run: () => void) => void
  /** Runs once, when others had their turn. */
  readonly laterTurn: (run: () => void) => void
  /** Stop reading from the client, or go on. */
  readonly pauseChanged: (isPaused: boolean) => void
  /** Replies have been written, or the socket has sent some. */
  readonly onOutput?: () => void
  /** Send what was written, then close. Called once. */
  readonly end: () => void
  /** Close now. Called once. */
  readonly destroy: () => void
  readonly limits?: MemoryLimits | undefined
  readonly maxPipelined?: number
  /** Not below the socket's high-water mark, or `drained` might never be called. */
  readonly maxOutputBytes?: number
}

export interface RedisConnection {
  readonly session: RedisSession<TableEntry>
  readonly memory: ConnectionMemory
  receive(chunk: Buffer): void
  /** The socket has sent what it held back. */
  drained(): void
  /** The client sends nothing more, but may still read. */
  inputEnded(): void
  /** From now on a blocking command that finds no data closes the connection, so that the client retries elsewhere. */
  stopBlocking(): void
  /** Call when the users have changed. Closes the connection, after the replies it is owed, if it lost its access. */
  reauthorize(): void
  /** The socket is gone: answers that still come are dropped. */
  closed(): void
  /** True while the owner must not read from the client. */
  readonly wantsPause: boolean
  /** Requests without a reply yet. */
  readonly owedReplies: number
  /** Requests that have their reply, since the connection opened. */
  readonly answeredRequests: number
  /** All that it could carry out is answered. */
  readonly isAtRest: boolean
}
