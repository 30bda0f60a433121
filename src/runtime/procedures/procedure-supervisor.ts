/**
 * The node's side of the procedures on the views' thread: it knows what the module declares, and stops the thread if a procedure
 * does not return (docs/internals/design/tables/procedures.md#faults).
 *
 * The views then load again, and the gateways repeat the frames that were in flight. The faulty call is among them, so the next
 * thread refuses it. Its caller gets the error that way, and the other calls succeed.
 */

import { storageError } from '../../base/errors/errors.ts'
import type { Logger } from '../../env/logger.ts'
import { nodeMemory } from '../../env-node/available-memory.ts'
import type { GuardedWorker } from '../../env-node/exit-gate.ts'
import { type ModuleInfo, ProcedureFault } from '../../server/views/procedure-module.ts'
import { CodeMarker, type CodeOwner } from './code-marker.ts'
import { ProcedureWatchdog } from './procedure-watchdog.ts'
import type { Ban } from './thread-host.ts'

const LOAD_TIMEOUT_MS = 30_000
const BAN_MINUTES = 10

/** What a new thread needs to load the module. With `problem`, it does not try. */
export type ModuleOrder = {
  readonly file: string
  readonly problem: string | null
  readonly marker: SharedArrayBuffer
  readonly bans: readonly Ban[]
}

/** The message with which the thread reports the end of its load. */
export type ModuleReport = { readonly module: ModuleInfo }

export class ProcedureSupervisor {
  module: ModuleInfo = { hash: null, procedures: [], problem: 'it is still loading' }
  readonly #file: string
  readonly #logger: Logger
  readonly #firstLoad = Promise.withResolvers<void>()
  #marker = new CodeMarker()
  #thread: (GuardedWorker & { readonly isAwaited: () => boolean }) | null = null
  #watchdog: ProcedureWatchdog | null = null
  #loadTimer: NodeJS.Timeout | null = null
  #bans: Ban[] = []
  /** Set once the module's own code has stopped a thread. No later thread loads it, because it would stop them too. */
  #moduleProblem: string | null = null
  #fault: ProcedureFault | null = null

  constructor(file: string, logger: Logger) {
    this.#file = file
    this.#logger = logger
  }

  /** Rejects with `invalidConfiguration` if the first thread cannot load the module. */
  async untilLoaded(): Promise<void> {
    await this.#firstLoad.promise
    if (this.module.problem === null) return
    throw storageError('invalidConfiguration', {
      message: `the procedure module ${this.#file} cannot be loaded: ${this.module.problem}`,
      hint: 'Correct the module, or the option procedures.',
    })
  }

  nextOrder(): ModuleOrder {
    this.#marker = new CodeMarker()
    return { file: this.#file, problem: this.#moduleProblem, marker: this.#marker.buffer, bans: this.#bans }
  }

  onStart(thread: GuardedWorker, isAwaited: () => boolean): void {
    this.#thread = { ...thread, isAwaited }
    // A large module may compile for seconds, so the watchdog starts only after the load.
    this.#loadTimer = setTimeout(
      () => this.#stop(this.#blameModule(`it did not load within ${LOAD_TIMEOUT_MS / 1_000} s`)),
      LOAD_TIMEOUT_MS,
    )
  }

  onLoaded({ module }: ModuleReport): void {
    const { hash, problem } = module
    if (this.module.hash !== null && hash !== this.module.hash)
      this.#logger.warning('the procedure module has changed since the node started', { hash, problem })
    this.module = module
    this.#endLoad()
    if (this.#thread === null) return
    const { worker, isAwaited } = this.#thread
    this.#watchdog = new ProcedureWatchdog({
      worker,
      marker: this.#marker,
      memoryLimitBytes: nodeMemory.measure().limitBytes,
      isAwaited,
      onFault: (code, found) => this.#stop(this.#blame(code, found)),
    })
    this.watch()
  }

  /** Call after sending a request to the thread. */
  watch(): void {
    this.#watchdog?.watch()
  }

  /** Returns the cause for the owners of the views: a `ProcedureFault` if a procedure has ended the thread, or else `cause`. */
  onExit(cause: unknown): unknown {
    const code = this.#marker.read()
    const isHeapFull = (cause as { code?: unknown } | null)?.code === 'ERR_WORKER_OUT_OF_MEMORY'
    const problem = isHeapFull ? "filled the heap of the node's thread" : "ended the node's thread"
    const fault = this.#fault ?? (code === null ? null : this.#blame(code, problem))
    this.#watchdog?.stop()
    this.#endLoad()
    this.#thread = this.#watchdog = this.#fault = null
    return fault ?? cause
  }

  #endLoad(): void {
    clearTimeout(this.#loadTimer ?? undefined)
    this.#firstLoad.resolve()
  }

  #stop(fault: ProcedureFault): void {
    this.#fault = fault
    void this.#thread?.terminate()
  }

  /** A restart delays every reader of this node. The second one that a procedure causes therefore bans all of its calls. */
  #blame({ owner, checksum }: CodeOwner, problem: string): ProcedureFault {
    const procedure = this.module.procedures[owner - 1]?.name
    if (procedure === undefined) return this.#blameModule(`code outside its procedures ${problem}`)
    const nowMs = Date.now()
    const untilMs = nowMs + BAN_MINUTES * 60_000
    const bans = this.#bans.filter((ban) => ban.untilMs > nowMs)
    const isRepeated = bans.some((ban) => ban.procedure === procedure)
    this.#bans = [...bans, { procedure, checksum, problem: `${problem}, and was stopped`, untilMs }]
    if (isRepeated) {
      const suspension = `is suspended for ${BAN_MINUTES} minutes, because the node had to stop it twice: it ${problem}`
      this.#bans.push({ procedure, checksum: null, problem: suspension, untilMs })
    }
    return this.#logged(`procedure '${procedure}' ${problem}`)
  }

  #blameModule(problem: string): ProcedureFault {
    this.#moduleProblem = problem
    this.module = { hash: null, procedures: [], problem }
    return this.#logged(`the procedure module is unloaded, because ${problem}`)
  }

  #logged(message: string): ProcedureFault {
    this.#logger.error('a procedure forced a restart of the search thread', { cause: message })
    return new ProcedureFault(message)
  }
}
