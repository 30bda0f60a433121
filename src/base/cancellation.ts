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
