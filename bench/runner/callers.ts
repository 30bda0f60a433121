/** A closed loop: each caller sends its next call when the previous one has returned. */

/** A loop runs until it has started `calls` calls and `ms` have passed. */
export type Extent = { readonly calls?: number; readonly ms?: number }

export type Outcome = {
  readonly elapsedMs: number
  /** One for each call. */
  readonly latenciesMs: readonly number[]
}

/** `number` counts the calls of all callers from 0. The time of `think`, which precedes each call, is not part of its latency. */
export async function runCallers(
  callers: number,
  { calls = 0, ms = 0 }: Extent,
  call: (caller: number, number: number) => Promise<unknown>,
  think?: () => Promise<unknown>,
): Promise<Outcome> {
  const latenciesMs: number[] = []
  const startMs = performance.now()
  let started = 0
  const loop = async (caller: number): Promise<void> => {
    while (started < calls || performance.now() - startMs < ms) {
      const number = started++
      if (think !== undefined) await think()
      const sentMs = performance.now()
      await call(caller, number)
      latenciesMs.push(performance.now() - sentMs)
    }
  }
  await Promise.all(Array.from({ length: callers }, (_, caller) => loop(caller)))
  return { elapsedMs: performance.now() - startMs, latenciesMs }
}
