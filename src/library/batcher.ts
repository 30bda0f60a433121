/**
 * Every call to a node has a fixed cost, so a handle sends its concurrent reads, and its concurrent writes, in batches. This
 * module decides when a batch leaves. An idle handle sends at the end of the tick. While its latest batch is unanswered, further
 * calls wait briefly for that reply, so that callers who are out of step share batches too.
 */

import { InFlight } from '../base/in-flight.ts'
import type { Timer } from '../env/clock.ts'
import { afterTick } from './after-tick.ts'
import type { NodeTransport } from './transport.ts'

/** A call that waits to be sent, with the functions that settle its caller's promise. */
export type Waiting = {
  readonly signal?: AbortSignal | undefined
  readonly resolve: (result: unknown) => void
  readonly reject: (error: unknown) => void
}

export abstract class Batcher<Call extends Waiting> {
  protected readonly node: NodeTransport
  protected readonly defer: typeof afterTick
  /** The batches in flight whose calls may be sent again. */
  protected readonly inFlight: InFlight<Promise<void>> = new InFlight()
  protected waiting: Call[] = []
  /** The latest batch, until its reply arrives. */
  #unanswered: readonly Call[] | null = null
  #hold: Timer | null = null

  constructor(node: NodeTransport) {
    this.node = node
    this.defer = node.deferSend ?? afterTick
  }

  /** Sends a batch, which is empty if all its calls have aborted. It must call `onReply` when the node answers. */
  protected abstract send(batch: readonly Call[]): void

  /** How long the waiting calls may be held, or 0 to send them now. */
  protected abstract holdMs(isUnanswered: boolean): number

  /** Sends the waiting calls. */
  readonly flush = (): void => {
    let batch = this.waiting
    if (batch.length === 0) return
    this.waiting = []
    this.cancelHold()
    // An aborted write would drop its whole frame, and a later call of the handle could then overtake the other members.
    if (batch.some(isAborted)) {
      for (const call of batch.filter(isAborted)) this.fail(call, call.signal?.reason)
      batch = batch.filter((call) => !isAborted(call))
    }
    if (batch.length > 0) this.#unanswered = batch
    this.send(batch)
  }

  /** Sends the waiting calls. Resolves once no call can be sent again, or returns null if that is already so. */
  drain(): Promise<unknown> | null {
    this.flush()
    return this.inFlight.size === 0 ? null : Promise.all(this.inFlight.keys())
  }

  protected readonly flushOrHold = (): void => {
    if (this.waiting.length === 0) return
    const holdMs = this.holdMs(this.#unanswered !== null)
    if (holdMs === 0) return this.flush()
    this.#hold ??= this.node.env.clock.setTimer(holdMs, () => {
      this.#hold = null
      this.defer(this.flush)
    })
  }

  protected cancelHold(): void {
    this.#hold?.cancel()
    this.#hold = null
  }

  protected onReply(batch: readonly Call[]): void {
    if (this.#unanswered !== batch) return
    this.#unanswered = null
    // The callers of this batch continue first, so that their next calls join the waiting ones.
    if (this.waiting.length > 0) this.defer(this.flushOrHold)
  }

  protected fail(call: Call, error: unknown): void {
    call.reject(error)
  }
}

function isAborted({ signal }: Waiting): boolean {
  return signal?.aborted === true
}
