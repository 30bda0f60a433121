/**
 * Every call to a node can be cancelled, but very few are. An `AbortSignal` is an `EventTarget`, and creating one and listening to
 * it takes more function calls than looking up a row. The path of a call therefore accepts any `CancelSignal`, and the node
 * creates the cheap `Cancellation` below.
 */

/** The part of `AbortSignal` that a call uses. */
export interface CancelSignal {
  readonly aborted: boolean
  readonly reason: unknown
  throwIfAborted(): void
  addEventListener(type: 'abort', listener: () => void): void
  removeEventListener(type: 'abort', listener: () => void): void
}

/** An `AbortController` and its signal in one object. Listeners must not throw. */
export class Cancellation implements CancelSignal {
  aborted = false
  reason: unknown
  #listeners: Set<() => void> | undefined

  /** Only the first call has an effect. The default reason is an `AbortError`. */
  abort(reason: unknown = AbortSignal.abort().reason): void {
    if (this.aborted) return
    this.aborted = true
    this.reason = reason
    for (const listener of this.#listeners ?? []) listener()
    this.#listeners = undefined
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.reason
  }

  addEventListener(_type: 'abort', listener: () => void): void {
    if (this.aborted) return
    this.#listeners ??= new Set()
    this.#listeners.add(listener)
  }

  removeEventListener(_type: 'abort', listener: () => void): void {
    this.#listeners?.delete(listener)
  }
}

/** `abort` listens to an `AbortSignal`, and passes the event on to the `count` listeners of `all`. */
type SharedListener = { readonly all: Cancellation; readonly abort: () => void; count: number }

const sharedListeners = new WeakMap<CancelSignal, SharedListener>()

/**
 * Calls `listener` when `signal` aborts, unless the returned function has been called, which must happen at most once.
 *
 * Adding a listener to an `AbortSignal` is costly, visits all its other listeners, and may print a warning about their number. An
 * application's signal can serve thousands of calls, so all callers of this function share one listener on it.
 */
export function onAbort(signal: CancelSignal, listener: () => void): () => void {
  if (signal instanceof Cancellation) {
    signal.addEventListener('abort', listener)
    return () => signal.removeEventListener('abort', listener)
  }
  const shared = sharedListeners.get(signal) ?? share(signal)
  shared.count += 1
  shared.all.addEventListener('abort', listener)
  return () => {
    shared.all.removeEventListener('abort', listener)
    if (--shared.count > 0) return
    sharedListeners.delete(signal)
    signal.removeEventListener('abort', shared.abort)
  }
}

function share(signal: CancelSignal): SharedListener {
  const all = new Cancellation()
  const shared = { all, abort: () => all.abort(null), count: 0 }
  sharedListeners.set(signal, shared)
  signal.addEventListener('abort', shared.abort)
  return shared
}
