/**
 * The Lua runtime of a real node: one interpreter for short scripts, and one for each long script that is running.
 * Nothing is loaded until the first script runs.
 */
import type {
  BackgroundHost,
  BackgroundJob,
  LuaHost,
  LuaJob,
  LuaOutcome,
  LuaRuntime,
  LuaValue,
} from '../../env/lua.ts'
import { INLINE_FUEL, LuaEngine } from './lua-engine.ts'
import { SlicedLua } from './sliced-lua.ts'

/** A background interpreter is kept this long for the next long script. */
const IDLE_MS = 30_000

export class NodeLua implements LuaRuntime {
  readonly #engine = new LuaEngine()
  #runningJobs = 0
  #idle: { readonly background: SlicedLua; readonly timer: NodeJS.Timeout } | null = null

  run(job: LuaJob, host: LuaHost<LuaValue | undefined>): LuaOutcome {
    return this.#engine.run(job, host, INLINE_FUEL)
  }

  runInBackground(job: LuaJob, host: BackgroundHost): BackgroundJob {
    const background = this.#takeIdle() ?? new SlicedLua(() => this.#runningJobs)
    let isOver = false
    this.#runningJobs += 1
    const outcome = background.run(job, host).finally(() => {
      isOver = true
      this.#runningJobs -= 1
      if (background.isClosed) return
      this.close()
      this.#idle = { background, timer: setTimeout(() => this.close(), IDLE_MS).unref() }
    })
    const stop = (): void => (isOver ? undefined : background.close())
    return { outcome, stop, cpuMs: () => background.cpuMs }
  }

  /** Releases the idle interpreter. The owner of a running job stops that job. */
  close(): void {
    this.#takeIdle()?.close()
  }

  #takeIdle(): SlicedLua | null {
    const idle = this.#idle
    this.#idle = null
    clearTimeout(idle?.timer)
    return idle?.background ?? null
  }
}
