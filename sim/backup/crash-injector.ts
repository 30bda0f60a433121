/**
 * Crashes a process at one of its I/O calls. That call may or may not take effect, no later call does, and
 * none of them ever settles.
 */

export class CrashInjector {
  calls = 0
  readonly #lastCall: number
  readonly #takesEffect: boolean

  constructor(lastCall: number, takesEffect: boolean) {
    this.#lastCall = lastCall
    this.#takesEffect = takesEffect
  }

  get isDead(): boolean {
    return this.calls >= this.#lastCall
  }

  /** Wraps an object so that its calls, and those of the files opened through it, count as I/O calls of this process. */
  wrap<World extends object>(world: World): World {
    return new Proxy(world, {
      get: (target, name) => {
        const member: unknown = Reflect.get(target, name, target)
        if (typeof member !== 'function') return member
        return (...args: unknown[]) =>
          this.#call(() => Reflect.apply(member, target, args) as Promise<unknown>)
      },
    })
  }

  async #call(run: () => Promise<unknown>): Promise<unknown> {
    if (this.isDead) return never()
    this.calls += 1
    if (this.isDead) {
      if (this.#takesEffect) run().catch(() => undefined)
      return never()
    }
    const answer = await run()
    if (this.isDead) return never()
    const isFile = typeof answer === 'object' && answer !== null && 'datasync' in answer
    return isFile ? this.wrap(answer) : answer
  }
}

function never(): Promise<never> {
  return new Promise(() => undefined)
}
