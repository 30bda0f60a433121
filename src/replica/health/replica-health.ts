/**
 * Tracks a replica's health and which functions remain available after each kind of fault
 * (docs/internals/design/storage-failures.md). Health never improves: recovery creates a new replica.
 */
import type { StorageError } from '../../base/errors/errors.ts'
import { isWorse, type ReplicaFault } from '../common/replica-fault.ts'

export type GroupHealth =
  | { readonly kind: 'healthy' }
  /**
   * The engine is faulty but the WAL works. The replica takes part in consensus, serves the reads that it can, and
   * rejects writes until its host recovers it.
   */
  | { readonly kind: 'unfit'; readonly reason: string; readonly fault: ReplicaFault }
  /** Closed and about to be reopened. Callers wait. */
  | { readonly kind: 'renewing'; readonly reason: string }
  /**
   * The replica has stopped. If `error` is set, the attempts to reopen it have failed so far. If it is null, recovery would
   * not help.
   */
  | { readonly kind: 'failed'; readonly reason: string; readonly error: StorageError | null }

/** The error to report to clients. Null if the replica is healthy or needs an operator. */
export function errorOf(health: GroupHealth): StorageError | null {
  if (health.kind === 'unfit') return health.fault.error
  return health.kind === 'failed' ? health.error : null
}

export class ReplicaHealth {
  #health: GroupHealth = { kind: 'healthy' }
  #fault: ReplicaFault | null = null
  /** Apply has stopped, even for committed entries. */
  #hasStoppedApplying = false
  /** The replica has no state at all, not even a stale one. */
  readonly isStateless: boolean
  readonly #isNewest: () => boolean

  /**
   * `fault`: set if the replica starts without a usable engine. `isNewest`: no other replica has a newer state, and
   * none had one before this replica started.
   */
  constructor(fault: ReplicaFault | null, isNewest: () => boolean) {
    this.isStateless = fault !== null
    this.#isNewest = isNewest
    if (fault !== null) this.recordFault(fault, true)
  }

  get health(): GroupHealth {
    return this.#health
  }

  /** The worst known engine fault. It is retained after the replica fails or is closed. */
  get fault(): ReplicaFault | null {
    return this.#fault
  }

  /** Why the replica is unhealthy. */
  get reason(): string {
    return this.#health.kind === 'healthy' ? '' : this.#health.reason
  }

  /** The replica may accept writes, lead, and send snapshots. */
  get isWhole(): boolean {
    return this.#health.kind === 'healthy'
  }

  /** The replica still takes part in consensus, but its engine is corrupt or diverged and must be replaced. */
  get needsNewEngine(): boolean {
    return this.#health.kind === 'unfit' && this.#health.fault.kind !== 'refused'
  }

  /** The replica can take part in consensus. */
  get canVote(): boolean {
    return this.#health.kind === 'healthy' || this.#health.kind === 'unfit'
  }

  /**
   * Reads continue if the engine rejects writes or is partly unreadable. Once apply has stopped, the state is stale if
   * any other voter or learner applies committed entries, or if this replica has not reapplied everything that was
   * acknowledged before it started.
   */
  get servesReads(): boolean {
    if (this.#health.kind === 'healthy') return true
    if (this.#health.kind !== 'unfit' || this.#health.fault.kind === 'diverged') return false
    return !this.#hasStoppedApplying || (!this.isStateless && this.#isNewest())
  }

  /**
   * Records a fault. Returns null if the replica's health does not change. Otherwise the result says whether the replica
   * must stop applying entries.
   */
  recordFault(fault: ReplicaFault, hasStopped: boolean): { readonly stopsApplying: boolean } | null {
    const known = this.#fault
    const stopsApplying = hasStopped && !this.#hasStoppedApplying
    if (known !== null && !stopsApplying && !isWorse(fault, known)) return null
    const worst = known === null || isWorse(fault, known) ? fault : known
    this.#fault = worst
    this.#health = { kind: 'unfit', reason: worst.error.message, fault: worst }
    this.#hasStoppedApplying ||= hasStopped
    return { stopsApplying }
  }

  /** Marks the replica as failed. Pass an `error` if replica recovery may help, and null if it would not. */
  fail(reason: string, error: StorageError | null): void {
    this.#health = { kind: 'failed', reason, error }
  }

  /** Call after the faulty engine has been replaced. */
  clearFault(): void {
    this.#fault = null
  }

  renew(): void {
    this.#health = { kind: 'renewing', reason: this.reason }
  }
}
