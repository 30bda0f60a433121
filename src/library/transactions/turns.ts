/**
 * Queues the transactions of one handle after a conflict, so that each needs one more attempt instead of many. Readers of a name
 * share their turn.
 *
 * Failure model: turns only save attempts, so one may end at any time.
 */

export type Turn = {
  /** Resolves when no earlier turn writes one of its names, or reads one that it writes. */
  readonly ready: Promise<void>
  readonly has: (name: string) => boolean
  /** Ends or withdraws the turn. Can be called repeatedly. */
  readonly release: () => void
}

/** After a certain read, a callback has written the contended `row`. That attempt took `attemptMs`. */
export type Prediction = { readonly row: string; readonly attemptMs: number; suspendedUntilMs: number }

/** Limits the callbacks with predictions, and the predictions of each. */
const PREDICTIONS_MAX = 256

/** The requests of one turn share `turn`, which counts those that are still waiting. */
type Request = { readonly isWrite: boolean; readonly turn: { waiting: number; readonly start: () => void } }
/** `holders` are one writer or any number of readers. */
type Lock = { readonly holders: Set<Request>; readonly waiting: Set<Request> }

export class Turns {
  readonly #locks = new Map<string, Lock>()
  /** By the callback's code, and then by the name of the read. */
  readonly #predictions = new Map<string, Map<string, Prediction>>()

  get isEmpty(): boolean {
    return this.#locks.size === 0
  }

  isHeld(name: string): boolean {
    return this.#locks.has(name)
  }

  /** Whether a turn that has begun holds the name. */
  isInUse(name: string): boolean {
    return (
      this.#locks
        .get(name)
        ?.holders.values()
        .some(({ turn }) => turn.waiting === 0) === true
    )
  }

  predictionsOf(code: string): Map<string, Prediction> | undefined {
    return this.#predictions.get(code)
  }

  predict(code: string, read: string, prediction: Prediction): void {
    const known = this.#predictions.get(code) ?? new Map<string, Prediction>()
    for (const map of [known, this.#predictions]) if (map.size >= PREDICTIONS_MAX) map.clear()
    this.#predictions.set(code, known.set(read, prediction))
  }

  /** Joins the queues of all names at once, so turns cannot deadlock. */
  acquire(read: ReadonlySet<string>, written: ReadonlySet<string>): Turn {
    const names = read.union(written)
    const { promise: ready, resolve: start } = Promise.withResolvers<void>()
    const turn = { waiting: names.size, start }
    const requests = new Map(names.values().map((name) => [name, { isWrite: written.has(name), turn }]))
    if (names.size === 0) start()
    for (const [name, request] of requests) this.#change(name, ({ waiting }) => waiting.add(request))
    const release = (): void => {
      for (const [name, request] of requests)
        this.#change(name, ({ holders, waiting }) => holders.delete(request) || waiting.delete(request))
    }
    return { ready, has: (name) => names.has(name), release }
  }

  #change(name: string, change: (lock: Lock) => unknown): void {
    const lock = this.#locks.get(name) ?? { holders: new Set(), waiting: new Set() }
    change(lock)
    for (const request of lock.waiting) {
      const [holder] = lock.holders
      if (holder !== undefined && (holder.isWrite || request.isWrite)) break
      lock.waiting.delete(request)
      lock.holders.add(request)
      if (--request.turn.waiting === 0) request.turn.start()
    }
    if (lock.holders.size === 0) this.#locks.delete(name)
    else this.#locks.set(name, lock)
  }
}
