/**
 * Assigns request ids to Redis writes for HOLDFAST.ONCE, following the rules of a replicated deduplication session
 * (docs/internals/formats/keyspace.md, "Sessions").
 */
import { SYSTEM_ENV } from './client-env.ts'

const SESSION_AGE_MS_MAX = 6 * 3_600_000
/**
 * The maximum number of request ids issued since the oldest unfinished write; at this limit a new session starts. It is half
 * the number of replies that the server keeps per session.
 */
const WINDOW_MAX = 2_048

type Session = {
  readonly id: string
  readonly startedMs: number
  readonly released: Set<number>
  next: number
  lowest: number
}

export class RequestId {
  readonly session: string
  readonly #session: Session
  readonly #sequence: number

  constructor(session: Session, sequence: number) {
    this.session = session.id
    this.#session = session
    this.#sequence = sequence
  }

  /**
   * The HOLDFAST.ONCE prefix for the command. It includes the lowest unfinished sequence number, which acknowledges all
   * earlier replies.
   */
  words(): string[] {
    const { id, startedMs, lowest } = this.#session
    return ['HOLDFAST.ONCE', id, String(startedMs), String(this.#sequence), String(lowest)]
  }

  /** The arguments of that prefix as one word, for HOLDFAST.CALL. */
  text(): string {
    const { id, startedMs, lowest } = this.#session
    return `${id} ${startedMs} ${this.#sequence} ${lowest}`
  }

  /** The call has ended and will not be sent again. */
  release(): void {
    const session = this.#session
    session.released.add(this.#sequence)
    while (session.released.delete(session.lowest)) session.lowest += 1
  }
}

export class RequestIds {
  readonly #wallMs: () => number
  readonly #uniqueId: () => string
  #session: Session

  constructor(wallMs: () => number = Date.now, uniqueId: () => string = SYSTEM_ENV.uniqueId) {
    this.#uniqueId = uniqueId
    this.#wallMs = wallMs
    this.#session = openSession(uniqueId(), wallMs())
  }

  next(): RequestId {
    const nowMs = this.#wallMs()
    const { startedMs, next, lowest } = this.#session
    // Also start a new session if the clock was set back, because the server rejects a session whose start time is in the future.
    if (nowMs < startedMs || nowMs - startedMs >= SESSION_AGE_MS_MAX || next - lowest >= WINDOW_MAX)
      this.#session = openSession(this.#uniqueId(), nowMs)
    return new RequestId(this.#session, this.#session.next++)
  }
}

/**
 * The request ID of one attempt of an idempotent call. The call is a session of its own, whose sequence numbers its attempts.
 * The nodes ignore the start time of that session.
 */
export function attemptId(call: string, number: number): RequestId {
  return new RequestId({ ...openSession(call, 1), lowest: number }, number)
}

function openSession(id: string, startedMs: number): Session {
  return { id, startedMs, released: new Set(), next: 1, lowest: 1 }
}
