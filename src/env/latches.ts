/** Queues tasks that would conflict with each other. It only saves retries; no guarantee depends on it. */

export class Latches {
  readonly #tails = new Map<string, Promise<unknown>>()

  /** Runs `task` after every earlier one that shares a name. It joins the queues of all names at once, so tasks cannot deadlock. */
  async run<Result>(names: readonly string[], task: () => Promise<Result>): Promise<Result> {
    const ready = Promise.all(names.flatMap((name) => this.#tails.get(name) ?? []))
    const { promise: ended, resolve } = Promise.withResolvers<void>()
    for (const name of names) this.#tails.set(name, ended)
    try {
      await ready
      return await task()
    } finally {
      for (const name of names) if (this.#tails.get(name) === ended) this.#tails.delete(name)
      resolve()
    }
  }
}
