/**
 * Runs the steps that follow a file copy (replica/snapshot/files/inherited-state.ts), for one replica at a time: it verifies the
 * state hash at the pace of a scrub, and then has the engine compacted.
 *
 * Failure model: a step that fails or is interrupted starts again after a pause.
 */
import { storageError } from '../../../base/errors/errors.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import { ScrubPace } from '../scrub/scrub-pace.ts'
import type { SpaceReclaimer } from './space-reclaimer.ts'

const RETRY_MS = 10_000

export type FollowUpWorld = {
  readonly clock: Clock
  readonly logger: Logger
  readonly groups: () => readonly AnyGroup[]
  /** Null if the engines cannot be compacted. */
  readonly reclaimer: SpaceReclaimer | null
  readonly isSpaceLow: () => boolean
}

export class FileCopyFollowUp {
  readonly #world: FollowUpWorld
  /** It limits only the share of the event loop's time, because the engine snapshot should end soon. */
  readonly #pace: ScrubPace
  /** The replicas whose compaction has been requested. */
  readonly #erasing = new WeakSet<AnyGroup>()
  #running: Promise<void> | null = null
  #retryAtMs = Number.NEGATIVE_INFINITY
  #isStopped = false

  constructor(world: FollowUpWorld) {
    this.#world = world
    this.#pace = new ScrubPace(world.clock, Number.POSITIVE_INFINITY)
  }

  /** Call periodically. */
  poll(): void {
    const { clock, groups } = this.#world
    if (this.#running !== null || clock.monotonicMs() < this.#retryAtMs) return
    const due = groups().filter(({ inherited }) => !inherited.isSettled)
    if (due.length === 0) return
    this.#running = this.#advanceAll(due).finally(() => {
      this.#running = null
    })
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    this.#pace.stop()
    await this.#running
  }

  async #advanceAll(groups: readonly AnyGroup[]): Promise<void> {
    const { clock, logger } = this.#world
    for (const group of groups) {
      if (!this.#isUsable(group)) continue
      await this.#advance(group).catch((error: unknown) => {
        if (!this.#isUsable(group)) return
        this.#retryAtMs = clock.monotonicMs() + RETRY_MS
        logger.warning('checking a copied state was interrupted; retrying', { group: group.id, error })
      })
    }
  }

  #isUsable(group: AnyGroup): boolean {
    return !this.#isStopped && group.isRunning && group.health.kind === 'healthy'
  }

  async #advance(group: AnyGroup): Promise<void> {
    const step = await group.inherited.nextStep()
    if (step === 'verify' && !this.#needsCompaction(group)) await this.#verify(group)
    else if (step === 'erase') await this.#erase(group)
  }

  /** The verification's engine snapshot keeps a compaction from running, so it gives way to one that cannot wait. */
  #needsCompaction(group: AnyGroup): boolean {
    return this.#world.isSpaceLow() || this.#world.reclaimer?.isPurging(group) === true
  }

  async #verify(group: AnyGroup): Promise<void> {
    const { clock, logger } = this.#world
    const startMs = clock.monotonicMs()
    const isIntact = await group.inherited.verify((bytes) => {
      if (this.#needsCompaction(group))
        throw storageError('cancelled', { message: 'the engine must be compacted first' })
      return this.#pace.step(bytes)
    })
    const tookMs = Math.round(clock.monotonicMs() - startMs)
    if (isIntact) logger.info('verified the state hash of a copied replica', { group: group.id, tookMs })
    // After a mismatch the repair replaces the engine. Only a sole voter keeps running on it.
    if (isIntact || this.#isUsable(group)) await group.inherited.advanceTo('erase')
  }

  async #erase(group: AnyGroup): Promise<void> {
    const { reclaimer, logger } = this.#world
    if (!this.#erasing.has(group)) reclaimer?.requestPurge(group)
    this.#erasing.add(group)
    if (reclaimer?.isPurging(group) === true) return
    await group.inherited.advanceTo(null)
    logger.info('erased the deleted values of a copied replica', { group: group.id })
  }
}
