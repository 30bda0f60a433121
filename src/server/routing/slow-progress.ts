/**
 * Makes the request timeout measure a group's lack of progress, and not the length of its queue. An operation gets a full timeout
 * again whenever the group answers an operation that was submitted before it, or applies an entry or a step of a large command
 * while it is queued there.
 */
import type { GroupId } from '../../base/ids.ts'
import type { Operation } from './operation.ts'

/** Applied entries extend a deadline by at most this much: they do not prove that the leader has received the operation. */
const LOG_PROGRESS_MS_MAX = 50_000
/**
 * An operation counts as slow after this fraction of the timeout, and in any case well before it would be resent. Younger
 * operations are ignored, which keeps the bookkeeping off the fast path.
 */
const SLOW_SHARE = 0.05

export class SlowProgress<Command, Reply> {
  readonly #timeoutMs: number
  readonly #slowMs: number
  readonly #applyProgressOf: (group: GroupId) => number | null
  /** Operations with an earlier deadline are slow, as of the last sweep. */
  #slowBeforeMs = Number.NEGATIVE_INFINITY
  /** By group: the lowest serial among the slow operations that were answered since the last sweep. */
  readonly #answered = new Map<GroupId, number>()
  /** By group with slow operations: the local replica's apply progress at the last sweep. */
  #applied = new Map<GroupId, number | null>()

  constructor(
    timeoutMs: number,
    attemptTimeoutMs: number,
    applyProgressOf: (group: GroupId) => number | null,
  ) {
    this.#timeoutMs = timeoutMs
    this.#slowMs = Math.min(SLOW_SHARE * timeoutMs, attemptTimeoutMs / 2)
    this.#applyProgressOf = applyProgressOf
  }

  answered({ group, serial, deadlineMs }: Operation<Command, Reply>): void {
    if (deadlineMs < this.#slowBeforeMs)
      this.#answered.set(group, Math.min(serial, this.#answered.get(group) ?? serial))
  }

  /** Extends the deadlines. `oldest`: the head of the chain of open operations. */
  sweep(oldest: Operation<Command, Reply> | null, nowMs: number): void {
    const renewedMs = nowMs + this.#timeoutMs
    const applied = new Map<GroupId, number | null>()
    this.#slowBeforeMs = renewedMs - this.#slowMs
    for (let next = oldest; next !== null && next.deadlineMs < this.#slowBeforeMs; next = next.next) {
      const { group } = next
      if (!applied.has(group)) applied.set(group, this.#applyProgressOf(group))
      const hasApplied = (applied.get(group) ?? 0) > (this.#applied.get(group) ?? Number.POSITIVE_INFINITY)
      if (next.serial > (this.#answered.get(group) ?? next.serial)) {
        next.queueAdvancedMs = nowMs
        next.extendTo(renewedMs)
      } else if (hasApplied && isQueued(next))
        next.extendTo(Math.min(renewedMs, next.deadlineMs + LOG_PROGRESS_MS_MAX))
    }
    this.#answered.clear()
    this.#applied = applied
  }
}

/** A replica has the operation, and none has rejected it. */
function isQueued<Command, Reply>({ state, refusal }: Operation<Command, Reply>): boolean {
  return state !== 'waiting' && refusal === null
}
