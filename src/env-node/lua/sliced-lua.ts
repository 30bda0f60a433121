/**
 * Runs long scripts on the node's thread, in slices between which the event loop continues. A slice lasts as long as the other
 * work before it, so that scripts, which hold up the writes of their groups, get up to half of a busy thread.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { BackgroundHost, LuaJob, LuaOutcome } from '../../env/lua.ts'
import { LuaEngine } from './lua-engine.ts'
import { andThen, type MaybePromise } from './maybe-promise.ts'

const SLICE_MS_MIN = 5
/** Shared by all running jobs. */
const SLICES_MS_MAX = 40

export class SlicedLua {
  readonly #engine = new LuaEngine('suspendable')
  readonly #runningJobs: () => number
  #sliceEndMs = 0
  #resumedAt = process.threadCpuUsage()
  /** The CPU time of the job up to its last suspension. */
  cpuMs = 0
  isClosed = false

  constructor(runningJobs: () => number) {
    this.#runningJobs = runningJobs
  }

  run(job: LuaJob, host: BackgroundHost): Promise<LuaOutcome> {
    this.#sliceEndMs = 0
    this.cpuMs = 0
    this.#resumedAt = process.threadCpuUsage()
    const call: BackgroundHost['call'] = (args) => {
      const reply = host.call(args)
      return reply instanceof Promise ? this.#suspendUntil(reply) : reply
    }
    return this.#engine.runSuspending(
      job,
      {
        call: (args) => andThen(this.#mayContinue(), (isOpen) => (isOpen ? call(args) : undefined)),
        log: host.log,
      },
      () => this.#mayContinue(),
    )
  }

  /** The job stops at its next call or tick. */
  close(): void {
    this.isClosed = true
  }

  #mayContinue(): MaybePromise<boolean> {
    const suspendedMs = performance.now()
    if (suspendedMs < this.#sliceEndMs) return !this.isClosed
    return this.#suspendUntil(nextTurn()).then(() => {
      const nowMs = performance.now()
      const shareMs = Math.min(nowMs - suspendedMs, SLICES_MS_MAX) / this.#runningJobs()
      this.#sliceEndMs = nowMs + Math.max(SLICE_MS_MIN, shareMs)
      return !this.isClosed
    })
  }

  async #suspendUntil<Result>(pending: Promise<Result>): Promise<Result> {
    const { user, system } = process.threadCpuUsage(this.#resumedAt)
    this.cpuMs += (user + system) / 1_000
    const result = await pending
    this.#resumedAt = process.threadCpuUsage()
    return result
  }
}
