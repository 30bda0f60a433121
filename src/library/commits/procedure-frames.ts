/**
 * Collects the procedure calls of a handle into frames. The calls of a frame share their drafts, their receipt and their log entry,
 * so a large frame costs much less for each call. While a frame is unanswered, further calls therefore wait for its reply.
 *
 * Failure model: if a frame writes nothing, its calls are sent separately, so that each succeeds or fails on its own.
 */

import { MEMBER_BYTES_MAX } from '../../api/encoded-members.ts'
import { FRAME_MEMBERS_MAX } from '../../api/write-arguments.ts'
import type { ProcedureCall } from '../../state/tables/executor/procedure-calls.ts'
import { withSignal } from '../abortable.ts'
import { Batcher, type Waiting } from '../batcher.ts'
import { FRAME_BYTES_MAX, isFinal } from './frame-sender.ts'
import { GroupRoutes } from './group-routes.ts'

/** The longest wait for the reply to an earlier frame. */
const HOLD_MS = 20

type Held = Waiting & { readonly call: ProcedureCall }

export class ProcedureFrames extends Batcher<Held> {
  readonly #routes = new GroupRoutes()
  #heldBytes = 0

  /** If `signal` aborts before the call's frame has reached a node, the call is dropped. */
  add(call: ProcedureCall, signal: AbortSignal | undefined): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (call.argument.length > MEMBER_BYTES_MAX) this.flush()
      const count = this.waiting.push({ call, signal, resolve, reject })
      this.#heldBytes += call.argument.length
      const isFull = count === FRAME_MEMBERS_MAX || this.#heldBytes >= FRAME_BYTES_MAX
      if (isFull || call.argument.length > MEMBER_BYTES_MAX) this.flush()
      else if (count === 1) this.defer(this.flushOrHold)
    })
  }

  /** Sends one frame to each Raft group. */
  protected send(held: readonly Held[]): void {
    this.#heldBytes = 0
    const parts = Map.groupBy(held, ({ call: { tenant } }) =>
      tenant === undefined ? -1 : this.#routes.routeOfTenant(tenant),
    )
    const sent: Promise<void> = Promise.all(parts.values().map((part) => this.#send(part))).then(() => {
      this.inFlight.delete(sent)
      this.onReply(held)
    })
    this.inFlight.set(sent)
  }

  protected holdMs(isUnanswered: boolean): number {
    return isUnanswered ? HOLD_MS : 0
  }

  /** Resolves once every call is settled. Never rejects. */
  async #send(given: readonly Held[]): Promise<unknown> {
    const part = given.filter(({ signal, reject }) => signal?.aborted !== true || void reject(signal.reason))
    if (part.length === 0) return null
    const signals = part.flatMap(({ signal }) => signal ?? [])
    const drop = signals.length === 0 ? undefined : AbortSignal.any(signals)
    let unanswered = part
    try {
      const calls = part.map(({ call }) => call)
      const { answers, routes } = await withSignal(this.node, drop).call('procedureCalls', calls)
      if (routes !== undefined) this.#routes.learn({ routes, shardKeys: [] })
      for (const [at, answer] of answers.entries()) part[at]?.resolve(answer)
      unanswered = part.slice(answers.length)
    } catch (error) {
      // An abort drops the whole unsent frame, so its other calls form a new one.
      if (drop?.aborted === true && error === drop.reason) return this.#send(part)
      if (part.length === 1 || isFinal(error)) return part.map(({ reject }) => reject(error))
    }
    if (unanswered.length === 0) return null
    // A node that has answered only the first calls has run out of time for the frame.
    if (unanswered.length < part.length) return this.#send(unanswered)
    return Promise.all(part.map((held) => this.#send([held])))
  }
}
