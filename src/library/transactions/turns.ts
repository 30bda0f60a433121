/**
 * Queues the transactions of one handle after a conflict, so that each needs one more attempt instead of many. Readers of a name
 * share their turn.
 *
 * Failure model: turns only save attempts, so one may end at any time.
 */

export type Turn = {
  /** Resolves when no earlier turn writes one of its names, or reads one that it writes. */
  readonly ready: Promise<void>
  /** Ends or withdraws the turn. Can be called repeatedly. */
  readonly release: () => void
}

type Request = { readonly isWrite: boolean; readonly grant: () => void }
/** `holders` are one writer or any number of readers. */
type Lock = { readonly holders: Set<Request>; readonly waiting: Set<Request> }

export class Turns {
  readonly #locks = new Map<string, Lock>()

  get isEmpty(): boolean {
    return this.#locks.size === 0
  }

  isHeld(name: string): boolean {
    return this.#locks.has(name)
  }

  /** Joins the queues of all names at once, so turns cannot deadlock. */
  acquire(read: ReadonlySet<string>, written: ReadonlySet<string>): Turn {
    const requests = new Map<string, Request>()
    const grants = Array.from(
      new Set([...read, ...written]),
      (name) => new Promise<void>((grant) => requests.set(name, { isWrite: written.has(name), grant })),
    )
    for (const [name, request] of requests) this.#change(name, ({ waiting }) => waiting.add(request))
    const release = (): void => {
      for (const [name, request] of requests)
        this.#change(name, ({ holders, waiting }) => holders.delete(request) || waiting.delete(request))
    }
    return { ready: Promise.all(grants).then(() => {}), release }
  }

  #change(name: string, change: (lock: Lock) => unknown): void {
    const lock = this.#locks.get(name) ?? { holders: new Set(), waiting: new Set() }
    change(lock)
    for (const request of lock.waiting) {
      const [holder] = lock.holders
      if (holder !== undefined && (holder.isWrite || request.isWrite)) break
      lock.waiting.delete(request)
      lock.holders.add(request)
      request.grant()
    }
    if (lock.holders.size === 0) this.#locks.delete(name)
    else this.#locks.set(name, lock)
  }
}
