/**
 * Compacts a group's log when it is too large, has too many entries or retains too many WAL segments. The applied state is made durable in
 * the engine first, then the entries are saved in the log history, and only then is the log truncated
 * (docs/internals/formats/recovery.md). It keeps the entries that are on hold (log-holds.ts).
 */
import type { LogIndex } from '../../base/log-entry.ts'
import type { Clock } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import { encodeMembership } from '../../raft/membership-codec.ts'
import type { Raft, RaftSnapshotPosition } from '../../raft/raft.ts'
import type { GroupOptions } from '../common/group-options.ts'
import type { StateStore } from '../state/state-store.ts'
import type { GroupLogHistory } from './group-log-history.ts'
import type { LogHolds } from './log-holds.ts'
import type { Persister } from './persister.ts'

/**
 * The minimum time between compactions, unless the log has grown by its size limit. While apply lags, each compaction
 * would free little and cost an engine sync.
 */
const PAUSE_MS = 1_000
/**
 * While a compaction runs, a leader's proposals and a follower's catch-up wait once the log reaches this multiple of its size
 * limit, because the disk cannot keep up.
 */
const FULL_FACTOR = 3
/**
 * The recipient of a snapshot needs the later entries. If the disk has no space for them in the log history, they stay in memory,
 * up to this multiple of the log's limit.
 */
const NEEDED_FACTOR = 8
/**
 * The objects of an entry take several times the memory of a small payload. The log therefore keeps at most one entry for this
 * many bytes of its size limit, though never fewer than `ENTRIES_MIN`. A compaction for that reason keeps `KEPT_SHARE` of them.
 */
const BYTES_PER_ENTRY = 1_024
const ENTRIES_MIN = 4_096
const KEPT_SHARE = 1 / 4

export type LogCompactorWorld = {
  readonly clock: Clock
  readonly logger: Logger
  readonly history?: GroupLogHistory
}

export class LogCompactor {
  readonly #raft: Raft
  readonly #store: StateStore
  readonly #persister: Persister
  #options: Pick<GroupOptions, 'logBytesMax' | 'logKeepBytes'>
  readonly #world: LogCompactorWorld
  readonly #holds: LogHolds
  readonly #onEnd: () => void
  #compaction: Promise<void> | null = null
  #compactions = 0
  #isSpillingPaused = false
  #lastEndMs = Number.NEGATIVE_INFINITY
  #bytesAfterLast = 0

  constructor(
    raft: Raft,
    store: StateStore,
    persister: Persister,
    holds: LogHolds,
    options: Pick<GroupOptions, 'logBytesMax' | 'logKeepBytes'>,
    world: LogCompactorWorld,
    onEnd: () => void,
  ) {
    this.#raft = raft
    this.#store = store
    this.#persister = persister
    this.#options = options
    this.#world = world
    this.#holds = holds
    this.#onEnd = onEnd
  }

  limit(options: Pick<GroupOptions, 'logBytesMax' | 'logKeepBytes'>): void {
    this.#options = options
  }

  get isDue(): boolean {
    return this.#isTooLarge || this.#isTooLong
  }

  get #isTooLarge(): boolean {
    return this.#raft.logBytes > this.#options.logBytesMax && this.#unheldBytes > this.#bytesMax
  }

  /** Counts only the entries that a compaction could drop. */
  get #isTooLong(): boolean {
    const { logEntries, lastIndex } = this.#raft
    if (logEntries <= this.#entriesMax) return false
    const { index } = this.#store.applied.position
    const upTo = Math.min(
      index,
      this.#neededInMemoryAfter ?? index,
      this.#holds.requiredInMemoryAfter ?? index,
    )
    return logEntries - (lastIndex - upTo) > this.#entriesMax
  }

  get #entriesMax(): number {
    return Math.max(ENTRIES_MIN, this.#options.logBytesMax / BYTES_PER_ENTRY)
  }

  /**
   * Whether new entries must wait for the running compaction. Always false if none is running, so a log that cannot be
   * compacted does not block writes.
   */
  get isFull(): boolean {
    return (
      this.#compaction !== null &&
      this.#unheldBytes >= this.#bytesMax + (FULL_FACTOR - 1) * this.#options.logBytesMax
    )
  }

  get #unheldBytes(): number {
    const held = this.#holds.requiredInMemoryAfter
    return this.#raft.logBytes - (held === null ? 0 : this.#raft.bytesAfter(held))
  }

  get #bytesMax(): number {
    const { logBytesMax } = this.#options
    return this.#neededInMemoryAfter === null ? logBytesMax : NEEDED_FACTOR * logBytesMax
  }

  get #neededInMemoryAfter(): LogIndex | null {
    const needed = this.#holds.wantedInMemoryAfter
    if (needed === null) return null
    return this.#world.history?.canHold(NEEDED_FACTOR * this.#options.logBytesMax) === true ? null : needed
  }

  /** The number of compactions started. */
  get compactions(): number {
    return this.#compactions
  }

  /** Starts a compaction if one is due and none is running. */
  consider(): void {
    if (this.isDue) this.#start()
  }

  /**
   * Compacts the log down to the tail that is kept for slow followers. If `pinsWal` is set and only that tail remains, the
   * tail is dropped too, so that an idle group does not prevent the deletion of WAL segments that other groups have filled
   * since.
   */
  shorten(pinsWal = false): void {
    if (this.#unheldBytes === 0) return
    if (this.#raft.logBytes > this.#options.logKeepBytes) this.#start()
    else if (pinsWal) this.#start(false, 0)
  }

  /** Compacts all applied entries, including the tail that is kept for slow followers. Does nothing while all are retained. */
  dropApplied(): void {
    if (this.#unheldBytes > 0) this.#start(false, 0)
  }

  /**
   * Like `consider`, for a replica that has stopped applying entries because its engine will be replaced. The entries that leave
   * memory remain only in the log history, so it is pinned first. The new engine and lagging peers find them there.
   * The holds on the log in memory do not apply, because the replica would have to stop voting instead.
   */
  considerSpilling(): void {
    if (!this.#isSpillingPaused && this.#mayStart(false)) this.#run(this.#spill())
  }

  /** The log is too large to take more entries, and a running compaction will shorten it. */
  get isOverflowing(): boolean {
    return this.#compaction !== null && this.#raft.logBytes >= FULL_FACTOR * this.#options.logBytesMax
  }

  /** Resolves once the log's base no longer moves. */
  async pauseSpilling(): Promise<void> {
    this.#isSpillingPaused = true
    await this.#compaction
  }

  resumeSpilling(): void {
    this.#isSpillingPaused = false
  }

  #start(isUrgent = false, keepBytes: number = this.#options.logKeepBytes): void {
    if (this.#mayStart(isUrgent)) this.#run(this.cut(keepBytes))
  }

  #mayStart(isUrgent: boolean): boolean {
    if (this.#compaction !== null) return false
    const hasGrown = this.#raft.logBytes >= this.#bytesAfterLast + this.#options.logBytesMax
    return isUrgent || hasGrown || this.#world.clock.monotonicMs() - this.#lastEndMs >= PAUSE_MS
  }

  #run(compaction: Promise<void>): void {
    const { clock, logger } = this.#world
    this.#compactions += 1
    this.#compaction = compaction
      .catch((error: unknown) => logger.error('log compaction failed', { error }))
      .finally(() => {
        this.#compaction = null
        this.#lastEndMs = clock.monotonicMs()
        this.#bytesAfterLast = this.#raft.logBytes
        this.#onEnd()
      })
  }

  /** Waits for any running compaction, then runs another. */
  async compactNow(): Promise<void> {
    await this.#compaction
    this.#start(true)
    await this.#compaction
  }

  async cut(keepBytes: number = this.#options.logKeepBytes): Promise<void> {
    const durable = await this.#store.persist()
    const needed = this.#isTooLarge ? null : this.#neededInMemoryAfter
    const { index } = durable.position
    const upTo = Math.min(index, needed ?? index, this.#holds.requiredInMemoryAfter ?? index) as LogIndex
    const bySize = this.#raft.compactionPoint(upTo, keepBytes) ?? this.#pastOversizedEntry(upTo)
    const byCount = this.#pastSurplusEntries(upTo)
    const base = (byCount?.position.index ?? 0) > (bySize?.position.index ?? 0) ? byCount : bySize
    if (base === null) return
    // The engine has the entries, so the log is truncated even if the history could not save them.
    await this.#world.history?.save(base.position.index)
    this.#truncate(base)
  }

  async #spill(): Promise<void> {
    const raft = this.#raft
    const { history } = this.#world
    if (history === undefined || !(await history.pin())) return
    // More entries may have been committed during the wait. If the replica has stopped, Raft never hands them out.
    const upTo = Math.min(raft.commit, raft.status().persistedIndex, raft.dispatchedIndex) as LogIndex
    const last = raft.entriesAfter(history.base, upTo, raft.logBytes - this.#options.logKeepBytes).at(-1)
    if (last === undefined) return
    const base = {
      position: { term: last.term, index: last.index },
      membership: raft.membershipAt(last.index),
    }
    if (!(await history.save(last.index))) return
    // Raft compacts only applied entries. The replica serves no reads, so none relies on this index.
    raft.applied(last.index)
    this.#truncate(base)
  }

  #truncate({ position, membership }: RaftSnapshotPosition): void {
    // A snapshot may have replaced the log while the history was written.
    if (position.index < this.#raft.status().firstIndex) return
    this.#persister.setBase(position, encodeMembership(membership))
    this.#raft.compact(position.index)
  }

  /**
   * Returns a compaction point past an entry that alone exceeds the log's size limit. If that entry were retained for
   * followers, compaction would stay due for ever.
   */
  #pastOversizedEntry(upTo: LogIndex): RaftSnapshotPosition | null {
    if (!this.#isTooLarge) return null
    return this.#raft.compactionPoint(Math.min(upTo, this.#raft.status().firstIndex) as LogIndex, 0)
  }

  #pastSurplusEntries(upTo: LogIndex): RaftSnapshotPosition | null {
    if (!this.#isTooLong) return null
    const index = Math.min(upTo, this.#raft.lastIndex - Math.floor(KEPT_SHARE * this.#entriesMax))
    return this.#raft.compactionPoint(index as LogIndex, 0)
  }

  async stop(): Promise<void> {
    await this.#compaction
  }
}
