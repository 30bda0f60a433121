/**
 * The fast path for reads: a connection answers them while it parses its requests. This is the common case
 * for a cache, and costs only parsing, lookup and encoding.
 *
 * The connection checks once per input chunk whether reads can be served synchronously. Once a request takes the slow path,
 * all later ones in the chunk do too, because it may be a write that they must see.
 */
import type { KvCommand } from '../state/keys/command.ts'
import type { Reply } from '../state/keys/reply.ts'
import { isOutOfScope } from '../state/keys/slots/out-of-scope.ts'
import { clientCommandOf, type ParsedCommand } from './data-request.ts'
import type { RedisSession } from './redis-session.ts'
import type { ServerFacts } from './server-facts.ts'

export interface ImmediateReads {
  /** Undefined: the read must take the slow path. */
  read(command: KvCommand): Reply | undefined
}

type Answered = { readonly command: ParsedCommand; readonly reply: Reply }

export class ImmediateAnswers {
  readonly #begin: () => ImmediateReads | null
  /** Undefined until the first read of the current chunk. */
  #reads: ImmediateReads | null | undefined = undefined
  #answered: Answered[] = []
  #startedMs = 0

  /** `begin` returns null if the fast path is unavailable. */
  constructor(begin: () => ImmediateReads | null) {
    this.#begin = begin
  }

  /** Answers a read that arrived at `startedMs`. Undefined: it must take the slow path. */
  answer(command: ParsedCommand, startedMs: number): Reply | undefined {
    if (this.#reads === undefined) this.#reads = this.#begin()
    if (this.#reads === null) return undefined
    const reply = this.#reads.read(clientCommandOf(command))
    if (reply === undefined || isOutOfScope(reply)) return undefined
    this.#answered.push({ command, reply })
    this.#startedMs = startedMs
    return reply
  }

  /** Call when a request takes the slow path. */
  stop(): void {
    this.#reads = null
  }

  /**
   * Call at the end of an input chunk. Its replies are sent together, so the latency recorded for each read is that of the
   * whole chunk.
   */
  finish(server: ServerFacts, session: RedisSession): void {
    this.#reads = undefined
    if (this.#answered.length === 0) return
    const endedMs = server.monotonicMs()
    for (const { command, reply } of this.#answered)
      server.statistics.record(command, reply, this.#startedMs, endedMs, session)
    this.#answered = []
  }
}
