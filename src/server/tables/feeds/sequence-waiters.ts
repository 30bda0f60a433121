/** The reads that wait for a view to reach a sequence. */
import type { Clock, Timer } from '../../../env/clock.ts'

type Waiter = { readonly next: number; readonly resolve: (isReached: boolean) => void; readonly timer: Timer }

export class SequenceWaiters {
  readonly #waiters = new Set<Waiter>()
  #missed = 0

  /** The highest sequence of a wait that timed out. The replica counts as lagging until the view reaches it. */
  get missed(): number {
    return this.#missed
  }

  /** Resolves to false on timeout. */
  wait(clock: Clock, next: number, timeoutMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      const timer = clock.setTimer(timeoutMs, () => {
        this.#waiters.delete(waiter)
        this.#missed = Math.max(this.#missed, next)
        resolve(false)
      })
      const waiter = { next, resolve, timer }
      this.#waiters.add(waiter)
    })
  }

  /** Ends the waits for sequences up to `next`. */
  settle(next: number, isReached: boolean): void {
    for (const waiter of this.#waiters) {
      if (waiter.next > next) continue
      this.#waiters.delete(waiter)
      waiter.timer.cancel()
      waiter.resolve(isReached)
    }
  }
}
