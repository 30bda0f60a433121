/**
 * What a replica is fit for, and what is left of that in each kind of trouble
 * (docs/internals/design/0009-storage-trouble.md). Only a new replica is fit again.
 */
import type { StorageError } from '../base/errors/errors.ts'
import type { GroupHealth } from './group-contract.ts'
import { isWorse, type Trouble } from './trouble.ts'

export class Fitness {
  #health: GroupHealth = { kind: 'healthy' }
  #trouble: Trouble | null = null
  /** Nothing is applied any more, whatever is committed. */
  #hasStoppedApplying = false
  /** There is no state here, not even an old one. */
  readonly isHollow: boolean
  readonly #isNewest: () => boolean

  /**
   * `trouble`: it begins without an engine that can be used. `isNewest`: nobody has a newer state, and nobody had one
   * before this replica began.
   */
  constructor(trouble: Trouble | null, isNewest: () => boolean) {
    this.isHollow = trouble !== null
    this.#isNewest = isNewest
    if (trouble !== null) this.suffer(trouble, true)
  }

  get health(): GroupHealth {
    return this.#health
  }

  /** The worst that is known of the engine: it stays true when the replica fails or is closed. */
  get trouble(): Trouble | null {
    return this.#trouble
  }

  /** Why it is not healthy. */
  get reason(): string {
    return this.#health.kind === 'healthy' ? '' : this.#health.reason
  }

  /** It may take writes, lead, and send its state to others. */
  get isWhole(): boolean {
    return this.#health.kind === 'healthy'
  }

  /** It can take part in consensus. */
  get hasVoice(): boolean {
    return this.#health.kind === 'healthy' || this.#health.kind === 'unfit'
  }

  /**
   * Also of an engine that takes no writes, or of which a part can't be read. Where nothing is applied any more the
   * state is old as soon as anybody else, with a vote or without, applies what is committed; and if this replica had not yet
   * applied again what was answered before it began.
   */
  get servesReads(): boolean {
    if (this.#health.kind === 'healthy') return true
    if (this.#health.kind !== 'unfit' || this.#health.trouble.kind === 'diverged') return false
    return !this.#hasStoppedApplying || (!this.isHollow && this.#isNewest())
  }

  /** Null: this is no news; else whether applying ends with it. */
  suffer(trouble: Trouble, hasStopped: boolean): { readonly stopsApplying: boolean } | null {
    const known = this.#trouble
    const stopsApplying = hasStopped && !this.#hasStoppedApplying
    if (known !== null && !stopsApplying && !isWorse(trouble, known)) return null
    const worst = known === null || isWorse(trouble, known) ? trouble : known
    this.#trouble = worst
    this.#health = { kind: 'unfit', reason: worst.error.message, trouble: worst }
    this.#hasStoppedApplying ||= hasStopped
    return { stopsApplying }
  }

  /** With an `error`, to begin anew may help. */
  fail(reason: string, error: StorageError | null): void {
    this.#health = { kind: 'failed', reason, error }
  }

  /** Another engine took the place of the one that the trouble was with. */
  forgetTrouble(): void {
    this.#trouble = null
  }

  renew(): void {
    this.#health = { kind: 'renewing', reason: this.reason }
  }
}
