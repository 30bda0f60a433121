/**
 * The real Lua interpreter without threads. A background job restarts after each call, with the replies so far
 * replayed, so that it waits in simulated time as a worker thread would.
 */
import type { ByteString } from '../../src/base/bytes.ts'
import { type Clock, sleep } from '../../src/env/clock.ts'
import type {
  BackgroundHost,
  BackgroundJob,
  LuaHost,
  LuaJob,
  LuaOutcome,
  LuaRuntime,
  LuaValue,
} from '../../src/env/lua.ts'
import { INLINE_FUEL, LuaEngine } from '../../src/env-node/lua/lua-engine.ts'

/** The execution budget of a background job. A job that exceeds it is treated as an infinite loop. */
const BACKGROUND_FUEL = 4 * INLINE_FUEL
const CALL_MS = 2

export class SimLua implements LuaRuntime {
  readonly #engine = new LuaEngine()
  readonly #clock: Clock

  constructor(clock: Clock) {
    this.#clock = clock
  }

  run(job: LuaJob, host: LuaHost<LuaValue | undefined>): LuaOutcome {
    return this.#engine.run(job, host, INLINE_FUEL)
  }

  runInBackground(job: LuaJob, host: BackgroundHost): BackgroundJob {
    const stopped = Promise.withResolvers<LuaOutcome>()
    let isStopped = false
    const work = async (): Promise<LuaOutcome> => {
      const replies: LuaValue[] = []
      for (;;) {
        await sleep(this.#clock, CALL_MS)
        if (isStopped) return stopped.promise
        const calls: ByteString[][] = []
        const call = (args: ByteString[]): LuaValue | undefined => replies[calls.push(args) - 1]
        const outcome = this.#engine.run(job, { call, log: host.log }, BACKGROUND_FUEL)
        if (outcome.kind !== 'stopped') return outcome
        const unanswered = calls[replies.length]
        if (unanswered === undefined) return stopped.promise
        replies.push(await host.call(unanswered))
      }
    }
    const stop = (): void => {
      isStopped = true
      stopped.resolve({ kind: 'stopped' })
    }
    return { outcome: Promise.race([work(), stopped.promise]), stop }
  }
}
