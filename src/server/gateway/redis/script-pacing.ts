/**
 * Keeps one connection's long scripts from queueing in front of other clients. The window (command-window.ts) cannot do that,
 * because it charges every script the same. A script that is not known to be quick therefore holds back the connection's later
 * writes until its reply arrives.
 */
import type { Clock } from '../../../env/clock.ts'
import type { DataRequest } from '../../../redis/data-request.ts'
import { needsLua } from '../../../state/keys/script/script-names.ts'
import { hashKey } from '../../../state/keys/slot.ts'

/** A script whose reply takes this long counts as slow. It is well above the latency of a short script on a busy host. */
const SLOW_MS = 500
/**
 * Once this many scripts are known to be quick, every script counts as quick, so that generated scripts do not cost one
 * round trip each.
 */
const QUICK_SCRIPTS_MAX = 64

export type ScriptRun = { readonly id: number; readonly startedMs: number; readonly holdsWrites: boolean }

export class ScriptPacing {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  /** The scripts known to be quick, by the hash of their source, SHA-1 digest or function name. */
  readonly #quick = new Set<number>()
  #holdingRuns = 0

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  get holdsWrites(): boolean {
    return this.#holdingRuns > 0
  }

  /** Null if the request has no script. A transaction counts as its first script. */
  start(request: DataRequest): ScriptRun | null {
    const command =
      request.kind === 'command' ? request : request.commands.find(({ info }) => needsLua(info.name))
    if (command === undefined || !needsLua(command.info.name)) return null
    const id = hashKey(command.args[1] ?? '')
    const holdsWrites = this.#quick.size < QUICK_SCRIPTS_MAX && !this.#quick.has(id)
    if (holdsWrites) this.#holdingRuns += 1
    return { id, startedMs: this.#clock.monotonicMs(), holdsWrites }
  }

  finish({ id, startedMs, holdsWrites }: ScriptRun): void {
    if (holdsWrites) this.#holdingRuns -= 1
    if (this.#clock.monotonicMs() - startedMs >= SLOW_MS) this.#quick.clear()
    else if (this.#quick.size < QUICK_SCRIPTS_MAX) this.#quick.add(id)
  }
}
