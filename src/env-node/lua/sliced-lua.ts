/** Runs long scripts on the node's thread, and suspends them every `SLICE_MS` so that the event loop continues. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { BackgroundHost, LuaJob, LuaOutcome } from '../../env/lua.ts'
import { LuaEngine } from './lua-engine.ts'
import { andThen, type MaybePromise } from './maybe-promise.ts'

const SLICE_MS = 5

export class SlicedLua {
  readonly #engine = new LuaEngine('suspendable')
  #sliceEndMs = 0
  isClosed = false

  run(job: LuaJob, { call, log }: BackgroundHost): Promise<LuaOutcome> {
    this.#sliceEndMs = 0
    return this.#engine.runSuspending(
      job,
      { call: (args) => andThen(this.#mayContinue(), (isOpen) => (isOpen ? call(args) : undefined)), log },
      () => this.#mayContinue(),
    )
  }

  /** The job stops at its next call or tick. */
  close(): void {
    this.isClosed = true
  }

  #mayContinue(): MaybePromise<boolean> {
    if (performance.now() < this.#sliceEndMs) return !this.isClosed
    return nextTurn().then(() => {
      this.#sliceEndMs = performance.now() + SLICE_MS
      return !this.isClosed
    })
  }
}
