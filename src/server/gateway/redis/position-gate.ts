/**
 * Reserves a position in a connection's command order for a request that is not built yet, such as an atomic commit of
 * keys that is still being checked. Later requests wait here until the position is released.
 */
import { Queue } from '../../../base/containers/queue.ts'
import type { DataRequest, ReservedPosition } from '../../../redis/data-request.ts'
import type { Reply } from '../../../state/keys/reply.ts'
import type { PopGate } from './blocking/pop-gate.ts'

export class PositionGate {
  readonly #next: Pick<PopGate, 'add' | 'isIdle'>
  /** Each entry proceeds and returns true, or returns false while it is a reserved position. */
  readonly #held = new Queue<() => boolean>()

  constructor(next: Pick<PopGate, 'add' | 'isIdle'>) {
    this.#next = next
  }

  get isIdle(): boolean {
    return this.#held.length === 0 && this.#next.isIdle
  }

  add(request: DataRequest, respond: (reply: Reply) => void, waiterId?: number): void {
    if (this.#held.length === 0) this.#next.add(request, respond, waiterId)
    else this.#hold(request, respond, waiterId)
  }

  /** Reserves the next position until `use` releases it or ends. */
  async reserve<Result>(use: (position: ReservedPosition) => Promise<Result>): Promise<Result> {
    const reached = Promise.withResolvers<void>()
    let isReleased = false
    const proceed = (): boolean => {
      reached.resolve()
      return isReleased
    }
    const release = (): void => {
      isReleased = true
      if (this.#held.first === proceed) while (this.#held.first?.() === true) this.#held.shift()
    }
    if (this.#held.length === 0) reached.resolve()
    this.#held.push(proceed)
    try {
      return await use({
        reached: reached.promise,
        execute: (request) => new Promise((resolve) => this.#next.add(request, resolve)),
        release,
      })
    } finally {
      release()
    }
  }

  #hold(...args: Parameters<PopGate['add']>): void {
    this.#held.push(() => {
      this.#next.add(...args)
      return true
    })
  }
}
