/** Queues tasks that would conflict with each other. It only saves retries; no guarantee depends on it. */

export type Turn = {
  /** Resolves when every earlier turn that shares a name has ended. */
  readonly ready: Promise<unknown>
  /** Ends the turn, or withdraws it if it is not ready yet. */
  readonly release: () => void
}

export class Latches {
  readonly #tails = new Map<string, Promise<unknown>>()

  /** Joins the queues of all names at once, so turns cannot deadlock. */
  acquire(names: readonly string[]): Turn {
    const ready = Promise.all(
      this.#tails.size === 0 ? [] : names.flatMap((name) => this.#tails.get(name) ?? []),
    )
    const { promise: ended, resolve } = Promise.withResolvers<void>()
    for (const name of names) this.#tails.set(name, ended)
    const end = (): void => {
      for (const name of names) if (this.#tails.get(name) === ended) this.#tails.delete(name)
      resolve()
    }
    return { ready, release: () => void ready.then(end) }
  }

  async run<Result>(names: readonly string[], task: () => Promise<Result>): Promise<Result> {
    const { ready, release } = this.acquire(names)
    try {
      await ready
      return await task()
    } finally {
      release()
    }
  }
}
