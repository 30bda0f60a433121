/**
 * Runs the code of procedures on the views' thread, and keeps its errors from ending that thread
 * (docs/internals/design/tables/procedures.md#faults). The code runs in an async context of its call, which its timers and promises
 * inherit. That context attributes an uncaught exception, an unhandled rejection and `process.exit()` to the call.
 *
 * Failure model: an error outside such a context is a bug of the node, and ends the thread as it does without procedures. Only the
 * node's thread can stop code that never returns (procedure-watchdog.ts).
 */

import { AsyncLocalStorage, createHook } from 'node:async_hooks'
import { syncBuiltinESMExports } from 'node:module'
import type { Logger } from '../../env/logger.ts'
import type { ProcedureHost, ProcedureRun } from '../../env/procedures.ts'
import { type CodeMarker, type CodeOwner, checksumOf, MODULE_OWNER } from './code-marker.ts'

/** The time after which a round lets the thread serve other requests. */
const SLICE_MS = 4
/** A procedure's errors are logged at most once in this time. */
const REPORT_INTERVAL_MS = 10_000
const RESOLVED = Promise.resolve()

/** Keeps the calls of a procedure from running until the wall time `untilMs`: those with this `checksum`, or else all. */
export type Ban = {
  readonly procedure: string
  readonly checksum: number | null
  readonly problem: string
  readonly untilMs: number
}

type Context = CodeOwner & { readonly run: ProcedureRun | null }

export class ThreadHost implements ProcedureHost {
  /** The names of the module's procedures, in the order that the node's thread knows. */
  names: readonly string[] = []
  readonly #contexts = new AsyncLocalStorage<Context>()
  readonly #marker: CodeMarker
  readonly #bans: readonly Ban[]
  readonly #logger: Logger
  readonly #reportedMs = new Map<string, number>()
  #lastCall = 0
  #sliceEndMs = 0
  #awaitsRejections = false

  /** Installs handlers for the whole thread. */
  constructor(marker: CodeMarker, bans: readonly Ban[], logger: Logger) {
    this.#marker = marker
    this.#bans = bans
    this.#logger = logger
    const before = (): void => {
      const context = this.#contexts.getStore()
      if (context === undefined) marker.leave()
      else marker.enter(context)
    }
    createHook({ before, trackPromises: false }).enable()
    process.on('uncaughtException', this.#onUnhandled).on('unhandledRejection', this.#onUnhandled)
    const exit = process.exit.bind(process)
    process.exit = (code) => {
      const context = this.#contexts.getStore()
      if (context === undefined) return exit(code)
      context.run?.abandon('called process.exit()')
      throw new Error('a procedure module cannot call process.exit()')
    }
    syncBuiltinESMExports()
  }

  /** Runs `load` so that the timers which the module starts belong to the module. */
  asModule<Result>(load: () => Result): Result {
    return this.#contexts.run({ owner: MODULE_OWNER, call: 0, checksum: 0, run: null }, load)
  }

  /** Each slice has an immediate of its own. The code of two rounds therefore never shares a run of the microtask queue. */
  drive<Result>(task: Generator<void, Result, void>): Promise<Result> {
    const { promise, resolve, reject } = Promise.withResolvers<Result>()
    const step = (): void => {
      try {
        const next = task.next()
        if (next.done === true) return resolve(next.value)
      } catch (error) {
        return reject(error)
      }
      if (this.#awaitsRejections || this.isSliceOver()) setImmediate(slice)
      else void RESOLVED.then(stepAfterMicrotasks)
      this.#awaitsRejections = false
    }
    // A tick that a microtask schedules runs once the microtask queue is empty.
    const stepAfterMicrotasks = (): void => process.nextTick(step)
    const slice = (): void => {
      this.#sliceEndMs = performance.now() + SLICE_MS
      step()
    }
    setImmediate(slice)
    return promise
  }

  isSliceOver(): boolean {
    return performance.now() >= this.#sliceEndMs
  }

  start(run: ProcedureRun, code: () => void): () => void {
    const owner = this.names.indexOf(run.procedure) + 1
    this.#lastCall = (this.#lastCall + 1) | 0
    const context = { owner, call: this.#lastCall, checksum: checksumOf(run.identity), run }
    this.#marker.enter(context)
    this.#contexts.run(context, code)
    return () => this.#marker.enter(context)
  }

  awaitRejections(): void {
    this.#awaitsRejections = true
  }

  refusalOf(run: ProcedureRun): string | null {
    for (const { procedure, checksum, problem, untilMs } of this.#bans)
      if (procedure === run.procedure && Date.now() < untilMs)
        if (checksum === null || checksum === checksumOf(run.identity)) return problem
    return null
  }

  report(procedure: string, error: unknown): void {
    const nowMs = performance.now()
    if (nowMs - (this.#reportedMs.get(procedure) ?? Number.NEGATIVE_INFINITY) < REPORT_INTERVAL_MS) return
    this.#reportedMs.set(procedure, nowMs)
    this.#logger.warning('the code of a procedure has failed', { procedure, thrown: showThrown(error) })
  }

  readonly #onUnhandled = (error: unknown): void => {
    const context = this.#contexts.getStore()
    if (context === undefined) throw error
    if (context.run?.onUnhandled(error) !== true) this.report(context.run?.procedure ?? '', error)
  }
}

/** The stack of an error, or the text of any other value. Both can run the code of the value, which may throw. */
export function showThrown(thrown: unknown): string {
  try {
    return String((thrown as Error | null)?.stack ?? thrown)
  } catch {
    return 'a value that cannot be shown'
  }
}
