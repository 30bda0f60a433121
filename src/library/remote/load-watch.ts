/**
 * Asks a node which tables are loading while calls to it are slow. The node holds such a call and does not know its deadline, so the
 * client must have the explanation before that expires.
 */
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { Outcome } from '../../api/wire/protocol.ts'
import { checkIntervalMs, type ResolvedPolicy } from '../../client/policy.ts'

/** A call is slow after this time, or after a quarter of its deadline. */
const SLOW_MS_MAX = 2_000

export class LoadWatch {
  /** The node's latest answer, with a clause for each table. */
  loads: readonly string[] = []
  readonly #ask: () => Promise<Outcome>
  readonly #slowChecks: number
  #oldestId: number | undefined
  #checks = 0
  #isAsking = false

  constructor(policy: ResolvedPolicy, ask: () => Promise<Outcome>) {
    this.#ask = ask
    this.#slowChecks = Math.min(SLOW_MS_MAX, policy.deadlineMs / 4) / checkIntervalMs(policy)
  }

  /** Call once per check interval, with the ID of the oldest unanswered call. */
  check(oldestId: number | undefined): void {
    this.#checks = oldestId === this.#oldestId ? this.#checks + 1 : 1
    this.#oldestId = oldestId
    if (oldestId === undefined) this.loads = []
    else if (!this.#isAsking && (this.#checks >= this.#slowChecks || this.loads.length > 0))
      void this.#refresh()
  }

  /** A failure only leaves a timeout without an explanation. */
  async #refresh(): Promise<void> {
    this.#isAsking = true
    const [result] = await Promise.allSettled([this.#ask()])
    this.#isAsking = false
    const answer = result.status === 'fulfilled' ? result.value[1] : null
    this.loads = Array.isArray(answer) ? (answer as string[]) : []
  }
}

/** Adds the loading tables to the error of a timeout. Its code stays. */
export function withLoads(
  error: HoldfastError,
  hosts: readonly { readonly name: string; readonly loadWatch: LoadWatch }[],
): HoldfastError {
  const { code, cause } = error
  const loads = hosts.flatMap(({ name, loadWatch }) => loadWatch.loads.map((load) => `${load} on ${name}`))
  if (loads.length === 0 || (code !== 'deadlineExceeded' && code !== 'outcomeUnknown')) return error
  const hint = code === 'deadlineExceeded' ? 'Nothing was changed. Retry, or raise deadlineMs.' : error.hint
  return new HoldfastError({ code, message: [error.message, ...loads].join('; '), hint }, { cause })
}
