/** What the run of a seed returns if it passes, and throws if it fails. */

import type { CommitCounts } from '../cluster/commit-watch.ts'
import type { NemesisCounts } from '../faults/nemesis.ts'

export type SeedResult = {
  readonly seed: number
  readonly virtualMs: number
  readonly events: number
  readonly answered: number
  readonly unknown: number
  /** The number of acknowledged serial appends, and of the reads that verified them. */
  readonly serials: number
  /** The number of answered requests on collections. */
  readonly rows: number
  readonly commits: CommitCounts
  readonly elections: number
  /**
   * Whether the run checked that a majority can serve alone. The check is skipped if the voters were about to change, or no
   * majority was intact.
   */
  readonly wasMajorityChecked: boolean
  /** The number of faults injected. */
  readonly strikes: number
  readonly faults: NemesisCounts
  readonly traceHash: string
}

type FailedRun = {
  readonly timeline: string
  readonly strikes: number
  readonly clients: number
  readonly durationMs: number
}

export class SeedFailure extends Error {
  override readonly name = 'SeedFailure'
  readonly seed: number
  readonly virtualMs: number
  readonly reason: string
  readonly timeline: string
  /** The run's numbers of injected faults and of clients, from which shrink.ts starts. */
  readonly strikes: number
  readonly clients: number
  readonly durationMs: number

  constructor(seed: number, virtualMs: number, run: FailedRun, cause: unknown) {
    const reason = textOf(cause)
    super(`seed ${seed} failed at ${virtualMs.toFixed(3)} virtual ms: ${reason}`, { cause })
    this.seed = seed
    this.virtualMs = virtualMs
    this.reason = reason
    this.timeline = run.timeline
    this.strikes = run.strikes
    this.clients = run.clients
    this.durationMs = run.durationMs
  }
}

function textOf(cause: unknown): string {
  if (!(cause instanceof Error)) return String(cause)
  const reason = cause.cause === undefined ? '' : ` (${textOf(cause.cause)})`
  return cause.message + reason
}
