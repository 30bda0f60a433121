/**
 * Keeps a group's log short: when it holds too much, or too many segments are kept for it, everything
 * applied is made durable in the engine, and only then is the log cut behind it
 * (docs/internals/formats/recovery.md).
 */
import type { LogIndex } from '../base/log-entry.ts'
import type { Clock } from '../env/clock.ts'
import type { Logger } from '../env/logger.ts'
import { encodeMembership } from '../raft/membership-codec.ts'
import type { Raft, SnapshotPosition } from '../raft/raft.ts'
import type { GroupOptions } from './group-options.ts'
import type { Persister } from './persister.ts'
import type { SnapshotDispatch } from './snapshot/snapshot-dispatch.ts'
import type { StateStore } from './state/state-store.ts'

/**
 * Between two cuts, unless the log grew by as much as it may have: while applying lags behind, each would gain little
 * and cost the engine a flush to disk.
 */
const PAUSE_MS = 1_000
/** A log of so many times what it may have, and that is being cut, takes no more: the disk is slower than what comes. */
const FULL_FACTOR = 3
/** A log may have so many times as much while somebody is sent the state and will need what is written meanwhile. */
const NEEDED_FACTOR = 8

export type LogCompactorWorld = { readonly clock: Clock; readonly logger: Logger }

export class LogCompactor {
  readonly #raft: Raft
  readonly #store: StateStore
  readonly #persister: Persister
  #options: Pick<GroupOptions, 'logBytesMax' | 'logKeepBytes'>
  readonly #world: LogCompactorWorld
  readonly #snapshots: Pick<SnapshotDispatch, 'neededAfter'>
  readonly #onEnd: () => void
  #cutting: Promise<void> | null = null
  #cuts = 0
  #lastEndMs = Number.NEGATIVE_INFINITY
  #bytesAfterLast = 0

  constructor(
    raft: Raft,
    store: StateStore,
    persister: Persister,
    snapshots: Pick<SnapshotDispatch, 'neededAfter'>,
    options: Pick<GroupOptions, 'logBytesMax' | 'logKeepBytes'>,
    world: LogCompactorWorld,
    onEnd: () => void,
  ) {
    this.#raft = raft
    this.#store = store
    this.#persister = persister
    this.#options = options
    this.#world = world
    this.#snapshots = snapshots
    this.#onEnd = onEnd
  }

  limit(options: Pick<GroupOptions, 'logBytesMax' | 'logKeepBytes'>): void {
    this.#options = options
  }

  /** The log is too long. */
  get isDue(): boolean {
    return this.#raft.logBytes > this.#options.logBytesMax && this.#raft.logBytes > this.#bytesMax
  }

  /** What is proposed has to wait until a cut has ended. Never for what a cut can't change. */
  get isFull(): boolean {
    return (
      this.#cutting !== null &&
      this.#raft.logBytes >= this.#bytesMax + (FULL_FACTOR - 1) * this.#options.logBytesMax
    )
  }

  get #bytesMax(): number {
    const { logBytesMax } = this.#options
    return this.#snapshots.neededAfter === null ? logBytesMax : NEEDED_FACTOR * logBytesMax
  }

  /** How many were begun. */
  get cuts(): number {
    return this.#cuts
  }

  /** Starts cutting if the log is too long and no cut is under way. */
  consider(): void {
    if (this.isDue) this.#start()
  }

  /**
   * Compacts the log down to the tail that is kept for slow followers. With `pinsWal`, a log that is only that tail is
   * dropped too: an idle group must not retain the segments that other groups have filled since.
   */
  shorten(pinsWal = false): void {
    if (this.#raft.logBytes > this.#options.logKeepBytes) this.#start()
    else if (pinsWal && this.#raft.logBytes > 0) this.#start(false, 0)
  }

  #start(isUrgent = false, keepBytes: number = this.#options.logKeepBytes): void {
    const { clock, logger } = this.#world
    if (this.#cutting !== null) return
    const hasGrown = this.#raft.logBytes >= this.#bytesAfterLast + this.#options.logBytesMax
    if (!isUrgent && !hasGrown && clock.monotonicMs() - this.#lastEndMs < PAUSE_MS) return
    this.#cuts += 1
    this.#cutting = this.cut(keepBytes)
      .catch((error: unknown) => logger.error('log compaction failed', { error }))
      .finally(() => {
        this.#cutting = null
        this.#lastEndMs = clock.monotonicMs()
        this.#bytesAfterLast = this.#raft.logBytes
        this.#onEnd()
      })
  }

  /** Once more behind a cut that is under way. */
  async cutNow(): Promise<void> {
    await this.#cutting
    this.#start(true)
    await this.#cutting
  }

  async cut(keepBytes: number = this.#options.logKeepBytes): Promise<void> {
    const durable = await this.#store.persist()
    const needed = this.isDue ? null : this.#snapshots.neededAfter
    const upTo = Math.min(durable.position.index, needed ?? Number.POSITIVE_INFINITY) as LogIndex
    const base = this.#raft.compactionPoint(upTo, keepBytes) ?? this.#pastOversizedEntry(upTo)
    if (base === null) return
    this.#persister.setBase(base.position, encodeMembership(base.membership))
    this.#raft.compact(base.position.index)
  }

  /** An entry that alone exceeds the log's limit is not retained for followers: compaction would stay due for ever. */
  #pastOversizedEntry(upTo: LogIndex): SnapshotPosition | null {
    if (!this.isDue) return null
    return this.#raft.compactionPoint(Math.min(upTo, this.#raft.status().firstIndex) as LogIndex, 0)
  }

  async stop(): Promise<void> {
    await this.#cutting
  }
}
