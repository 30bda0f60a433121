/**
 * The applied state of one group: a write overlay and cache (state-memory.ts) over the storage engine.
 *
 * A cache miss returns undefined and is fetched asynchronously. A fetch is valid only if no flush happened
 * since it began, because all concurrent changes are then still in the overlay. Otherwise it is retried.
 *
 * Flushes start between entries, or between two commands of an entry when memory is full. Each batch carries
 * the applied record and the state hash, so any prefix that survives a crash is a consistent state with a
 * known replay position.
 *
 * Failure model: after an engine error (`failure`) no further batch is written, since it could outlive the
 * failed one. The state stays readable in memory until the replica recovers from the engine and the WAL.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import type { LogIndex, LogPosition } from '../../base/log-entry.ts'
import type { KeyRange, KeyValue, Write } from '../../base/machine.ts'
import {
  type Engine,
  EngineFault,
  type EngineOperation,
  type EngineSnapshot,
  FlushDeferred,
} from '../../env/engine.ts'
import { type Fetched, fetchOnce, type Guard, IO_BATCH_LIMITS } from './engine-fetch.ts'
import { APPLIED_KEY, type AppliedRecord, type EngineKeys, encodeApplied } from './engine-records.ts'
import { type Filtering, FilterScanner } from './filter-scanner.ts'
import { FrozenState } from './frozen-state.ts'
import { overlayEngineSnapshot } from './overlaid-snapshot.ts'
import { type KeySpan, type PageLimits, type RecordPage, readPage } from './record-pages.ts'
import { StagingArea } from './staging-area.ts'
import { type Batch, type FoundState, StateMemory } from './state-memory.ts'
import type { StateStoreLimits } from './store-limits.ts'
import type { StoredHash } from './stored-hash.ts'
import { type WriteWatcher, WriteWatchers } from './write-watchers.ts'

/** After flushes have invalidated a fetch this many times, it blocks further flushes. */
const FREE_ATTEMPTS = 3
/** The limit on attempts per fetch. It is generous, because only a clear can invalidate a fetch while flushes are blocked. */
const FETCH_ATTEMPTS_MAX = 100

export type FlushPoint = { readonly position: LogPosition; readonly membership: Uint8Array }

export class StateStore {
  readonly staging: StagingArea
  readonly #engine: Engine
  #limits: StateStoreLimits
  readonly #memory: StateMemory
  readonly #scanner: FilterScanner | undefined
  readonly #onFlushed: () => void
  readonly #onFailure: (error: unknown) => void
  #applied: AppliedRecord
  /** The time of the latest command that wrote, which may belong to the entry after `#applied`. */
  #timeMs: number
  #scope: ByteString
  /** The position that the last completed flush covers. */
  #flushed: FlushPoint
  #flushCount = 0
  /** The entry after `#applied` is partly applied, so no regular flush may begin. */
  #isMidEntry = false
  /** Only some writes of a command are in memory (stepped-command.ts). */
  #isPartlyWritten = false
  /** Why the partly applied entry will never be finished. */
  #abandoned: Error | null = null
  /** A flush was requested but could not begin. */
  #isFlushWanted = false
  /** The number of fetches that are blocking flushes. */
  #holds = 0
  #isInstalling = false
  /**
   * The applied record that the last snapshot install wrote to the engine with the install flag set. Null once a batch that
   * clears the flag has begun.
   */
  #installed: AppliedRecord | null = null
  #isStopped = false
  #failure: Error | null = null
  readonly #idle: (() => void)[] = []
  readonly #watchers = new WriteWatchers()
  /** `IoBatchLimits.firstReads` for the next fetch. */
  #firstReads = 1

  constructor(
    engine: Engine,
    found: FoundState,
    limits: StateStoreLimits,
    callbacks: { readonly onFlushed: () => void; readonly onFailure: (error: unknown) => void },
    filtering?: Filtering,
  ) {
    this.#engine = engine
    this.#limits = limits
    this.#memory = new StateMemory(found, limits.cacheBytes, filtering?.keys, filtering?.observer?.onAbsent)
    const scanned = { engine, memory: this.#memory, isInstalling: () => this.#isInstalling }
    this.#scanner = filtering && new FilterScanner(scanned, filtering, limits.filterScan)
    this.#applied = found.applied
    this.#timeMs = found.applied.timeMs
    this.#scope = found.applied.scope
    this.#flushed = { position: found.applied.position, membership: found.applied.membership }
    this.#onFlushed = callbacks.onFlushed
    this.#onFailure = callbacks.onFailure
    this.staging = new StagingArea(
      {
        engine,
        write: (operations) => this.#write(operations),
        persist: () => this.#persistEngine(),
        liveEpochs: () => this.#memory.keys.epochs,
      },
      found.staged ?? null,
    )
  }

  limit(limits: StateStoreLimits): void {
    this.#limits = limits
    this.#memory.limitCache(limits.cacheBytes)
  }

  evictValues(which: 'large' | 'all'): void {
    this.#memory.evictValues(which)
  }

  get applied(): AppliedRecord {
    return this.#applied
  }

  /** The logical time that reads see: that of the latest applied command. */
  get timeMs(): number {
    return this.#timeMs
  }

  /** The state machine's scope (opaque data, see base/machine.ts) after the latest applied command. */
  get scope(): ByteString {
    return this.#scope
  }

  get flushed(): FlushPoint {
    return this.#flushed
  }

  get failure(): Error | null {
    return this.#failure
  }

  get memoryBytes(): number {
    return this.#memory.bytes
  }

  get unflushedBytes(): number {
    return this.#memory.activeBytes
  }

  /** Bytes of records deleted or shortened since the store was opened. Clearing all data is not included. */
  get deletedBytes(): number {
    return this.#memory.deletedBytes
  }

  /** As `deletedBytes`, but counts the whole old value of every overwritten record too. */
  get replacedBytes(): number {
    return this.#memory.replacedBytes
  }

  /** Bytes of values written since the store was opened. */
  get writtenBytes(): number {
    return this.#memory.writtenBytes
  }

  /** All data was cleared, and the engine has not received the range deletion yet. */
  get hasUnflushedClear(): boolean {
    return this.#memory.hasUnflushedClear
  }

  /** Reports a fault of an engine operation that did not go through this store. */
  engineFailed(fault: EngineFault): void {
    this.#fail(fault)
  }

  /** True if apply must wait for the running flush, or for a fetch that blocks flushes. */
  get isFull(): boolean {
    // After a failure the replica accepts no new writes, so only entries committed earlier remain to apply.
    if (this.#failure !== null) return this.#memory.activeBytes >= this.#limits.overlayBytesMax
    if (!this.#memory.isFlushing && this.#holds === 0) return false
    return (
      this.#memory.activeBytes >= this.#limits.overlayBytesMax ||
      this.#memory.activeRecords >= 2 * this.#limits.flushRecords
    )
  }

  /** Whether the state is exactly at an entry boundary, with no command of the next entry applied. */
  get isBetweenEntries(): boolean {
    return !this.#isMidEntry && this.#applied.commandsAhead === 0
  }

  /** The digest that replicas compare. It covers the state hash and the scope, which is everything in which they could differ. */
  digest(): string {
    return this.#memory.digest() + this.#scope
  }

  /** The current hashes of the partitions in [from, to): see base/hash64.ts. */
  hashes(from: number, to: number): ByteString {
    return this.#memory.hashes(from, to)
  }

  /** Returns undefined on a cache miss. */
  get(key: ByteString): ByteString | null | undefined {
    return this.#memory.get(key)
  }

  /** Returns undefined on a cache miss. */
  range(range: KeyRange): readonly KeyValue[] | undefined {
    return this.#memory.range(range)
  }

  /** The current contents of a fetched range, or undefined if the fetch no longer covers it. */
  mergeRange(range: KeyRange, fetched: Fetched): readonly KeyValue[] | undefined {
    return this.#memory.mergeRange(range, fetched, this.isCurrent(fetched))
  }

  isCurrent(fetched: Fetched): boolean {
    // While a snapshot is installed the engine holds neither state.
    if (this.#isInstalling) return false
    return fetched.flushCount === this.#flushCount && fetched.keys === this.#memory.keys
  }

  /** Reads from the engine, and retries if a flush intervenes. The result is current when the promise resolves. */
  async fetch(keys: readonly ByteString[], ranges: readonly KeyRange[], guard?: Guard): Promise<Fetched> {
    for (let attempt = 0; attempt < FREE_ATTEMPTS; attempt++) {
      await this.#installEnd()
      const probes = this.#memory.probesFor(keys)
      const fetched = await this.#fetchOnce(keys, [...ranges, ...probes], guard)
      if (this.#keep(fetched, probes)) return fetched
    }
    this.#holds += 1
    try {
      for (let attempt = 0; attempt < FETCH_ATTEMPTS_MAX; attempt++) {
        await this.#installEnd()
        await this.#flushEnd()
        const fetched = await this.#fetchOnce(keys, ranges, guard)
        if (this.#keep(fetched)) return fetched
      }
    } finally {
      this.#holds -= 1
      this.#release()
    }
    throw new Error(`read of ${keys.length} keys was overtaken ${FETCH_ATTEMPTS_MAX} times`)
  }

  async #fetchOnce(...[keys, ranges, guard]: Parameters<StateStore['fetch']>): Promise<Fetched> {
    const { firstReads, bytesMax } = this.#limits.ioBatches ?? IO_BATCH_LIMITS
    const engine: ReturnType<Guard> = guard?.(this.#engine, this.#flushCount) ?? this.#engine
    const ioBatches = engine.ioBatches ?? { firstReads: this.#firstReads, bytesMax }
    const fetched = await fetchOnce(engine, this.#memory, this.#flushCount, keys, ranges, ioBatches)
    // Large values tend to be read together, so after an oversized fetch, start the next one with a single read.
    if (fetched.bytes > bytesMax) this.#firstReads = 1
    else this.#firstReads = Math.min(firstReads, this.#firstReads * 2)
    return fetched
  }

  /** Caches a fetch. Returns false if it is already stale. */
  #keep(fetched: Fetched, probes?: readonly KeyRange[]): boolean {
    if (!this.isCurrent(fetched)) return false
    this.#memory.keep(fetched, probes)
    this.#scanner?.onFetched(fetched.values, this.#applied.position.index)
    return true
  }

  /** Resumes flushes and apply once the last blocking fetch has ended. */
  #release(): void {
    if (this.#holds > 0 || this.#isStopped || this.#failure !== null) return
    if (this.#isFlushWanted) this.flush()
    this.#onFlushed()
  }

  /** The old value of every write must be known: see `unknownOldValues`. */
  write(
    writes: readonly Write[],
    clearsData: boolean,
    fetched: Fetched | null,
    timeMs: number,
    scope = this.#scope,
  ): void {
    assert(!this.#isInstalling)
    assert(timeMs >= this.#timeMs, 'logical time never runs backwards')
    this.#isMidEntry = true
    const isScopeNew = scope !== this.#scope
    this.#timeMs = timeMs
    this.#scope = scope
    this.#memory.write(writes, clearsData, fetched)
    this.#watchers.notify(writes, clearsData, isScopeNew)
  }

  takeLargestWriteBytes(): number {
    return this.#memory.takeLargestWriteBytes()
  }

  /** Whether only some of a command's writes are in memory, so that a read now could see a partial command. */
  get isPartlyWritten(): boolean {
    return this.#isPartlyWritten
  }

  setPartlyWritten(isPartlyWritten: boolean): void {
    const hasEnded = this.#isPartlyWritten && !isPartlyWritten
    this.#isPartlyWritten = isPartlyWritten
    if (hasEnded) this.#wakeIdle()
  }

  /** Resolves once no command is partly written. Rejects if the current command will never be written completely. */
  async untilWholeCommand(): Promise<void> {
    while (this.#isPartlyWritten) {
      if (this.#abandoned !== null) throw this.#abandoned
      if (this.#isStopped) throw new Error('the state store was stopped')
      await this.#nextChange()
    }
  }

  /** Notifies `watcher` of later writes, synchronously and in order. Returns a function that unsubscribes it. */
  watch(watcher: WriteWatcher): () => void {
    return this.#watchers.add(watcher)
  }

  /** Keys whose old value is needed and not in memory: fetch them, then write. */
  unknownOldValues(
    writes: readonly Write[],
    clearsData: boolean,
    fetched: Fetched | null,
  ): readonly ByteString[] {
    return this.#memory.unknownOldValues(writes, clearsData, fetched)
  }

  /** Call after all writes of an entry: from here on a flush may begin. */
  finishEntry(position: LogPosition, timeMs: number, machineVersion: number, membership: Uint8Array): void {
    assert(position.index === this.#applied.position.index + 1, 'entries are applied one by one')
    assert(timeMs >= this.#timeMs, 'logical time never runs backwards')
    assert(machineVersion >= this.#applied.machineVersion, 'the state machine version must not decrease')
    assert(!this.#isInstalling)
    const { epochs } = this.#memory.keys
    const scope = this.#scope
    this.#applied = { position, commandsAhead: 0, timeMs, machineVersion, epochs, membership, scope }
    this.#timeMs = timeMs
    this.#memory.finishEntry()
    this.#isMidEntry = false
    const isDue =
      this.#isFlushWanted ||
      this.#memory.activeRecords >= this.#limits.flushRecords ||
      this.#memory.activeBytes >= this.#limits.flushBytes
    if (isDue) this.flush()
  }

  /**
   * Call between two commands of an entry, after `done` commands. Returns false if their writes fill the overlay, in
   * which case the next command must wait for a flush. With `isMemoryShort`, any writes fill it.
   */
  pauseEntry(done: number, isMemoryShort = false): boolean {
    const bytesMax =
      isMemoryShort && this.#failure === null && this.#holds === 0 ? 1 : this.#limits.overlayBytesMax
    if (this.#memory.activeBytes < bytesMax) return true
    if (this.#failure !== null || this.#memory.isFlushing || this.#holds > 0) return false
    assert(this.#isMidEntry && !this.#isInstalling)
    const { epochs } = this.#memory.keys
    this.#beginFlush({
      ...this.#applied,
      commandsAhead: done,
      timeMs: this.#timeMs,
      epochs,
      scope: this.#scope,
    })
    return true
  }

  /** Call when apply has stopped. The writes of a partly applied entry stay readable but are never flushed. */
  abandonEntry(error: unknown): void {
    if (!this.#isMidEntry) return
    this.#abandoned = toError(error)
    this.#wakeIdle()
  }

  /** Starts writing what is applied to the engine: now, or as soon as that is possible. */
  flush(): void {
    if (this.#failure !== null || this.#isStopped) return
    if (this.#applied.position.index === this.#flushed.position.index) return
    this.#isFlushWanted = this.#memory.isFlushing || this.#isMidEntry || this.#holds > 0 || this.#isInstalling
    if (this.#isFlushWanted) return
    this.#beginFlush(this.#applied)
  }

  #beginFlush(applied: AppliedRecord): void {
    this.#installed = null
    const batch = this.#memory.beginBatch(applied)
    this.#engine.write(batch.operations).then(
      () => this.#endFlush(batch, applied),
      (error) => this.#fail(error),
    )
  }

  /** Resolves when everything applied up to now is in the engine (not necessarily synced). */
  flushAll(): Promise<void> {
    return this.#flushTo(this.#applied.position.index)
  }

  /** Like `flushAll`, but also covers a partly applied entry, whose writes the watchers and the byte counts have already seen. */
  flushAllWrites(): Promise<void> {
    return this.#flushTo(this.#applied.position.index + (this.#isMidEntry ? 1 : 0))
  }

  async #flushTo(target: number): Promise<void> {
    // A flush cannot begin in the middle of an entry, so request one for its end.
    if (target > this.#applied.position.index) this.#isFlushWanted = true
    while (this.#obstacle === null && !this.#isStopped && this.#flushed.position.index < target) {
      this.flush()
      await this.#nextChange()
    }
    if (this.#obstacle !== null) throw this.#obstacle
    if (this.#flushed.position.index < target) throw new Error('the state store was stopped')
  }

  /** Makes the applied state durable. The log may be compacted up to the returned position. */
  async persist(): Promise<FlushPoint> {
    await this.flushAll()
    const point = this.#flushed
    await this.#persistEngine()
    return point
  }

  async #persistEngine(): Promise<void> {
    try {
      await this.#engine.persist()
    } catch (error) {
      // Any error other than a deferred flush fails the store, because the engine accepts no more writes after it.
      if (!(error instanceof FlushDeferred)) this.#fail(error)
      throw error
    }
  }

  /** An engine snapshot of the applied state, for sending a Raft snapshot. */
  async snapshot(): Promise<{ readonly view: EngineSnapshot; readonly keys: EngineKeys }> {
    await this.flushAll()
    // Another flush may complete before the snapshot is taken, so the caller must read the position from the applied record
    // inside the snapshot.
    return { view: await this.#engine.snapshot(), keys: this.#memory.keys }
  }

  /** Like `snapshot`, but covers every write that watchers have seen so far, so it waits for a partly applied entry to finish. */
  async freeze(): Promise<FrozenState> {
    await this.flushAllWrites()
    return FrozenState.open((await this.snapshot()).view)
  }

  /** As `freeze`, and also works while the engine rejects writes, as on a full disk. */
  async freezeForRead(): Promise<FrozenState> {
    try {
      return await this.freeze()
    } catch (error) {
      const isUnwritable = error === this.#failure && error instanceof EngineFault && error.kind === 'io'
      if (!isUnwritable || this.#isMidEntry || this.#isInstalling || this.#applied.commandsAhead > 0)
        throw error
      const changes = this.#memory.unflushedChanges(this.#applied)
      return FrozenState.open(overlayEngineSnapshot(await this.#engine.snapshot(), changes))
    }
  }

  /** Returns a new epoch for staged records: see `install`. */
  allocateEpoch(): number {
    return this.#memory.allocateEpoch()
  }

  /** Reads what the engine holds of the live state, which may lack recent writes. An error does not fail the store. */
  readonly readStored = (span: KeySpan, limits: PageLimits): Promise<RecordPage> =>
    readPage(this.#engine, this.#memory.keys.epochs, span, limits)

  /**
   * Switches the state to the records staged under `applied.epochs`, in one batch that is durable on return. No entry may be
   * applied until the returned promise settles. A partly applied entry is discarded.
   */
  async install(applied: AppliedRecord, hash: StoredHash): Promise<void> {
    assert(
      applied.position.index > this.#applied.position.index,
      'a snapshot must not be older than the state',
    )
    assert(!this.#isInstalling, 'one snapshot at a time')
    this.#isInstalling = true
    // A later `confirmInstall` must not write the applied record of the state that is being replaced.
    this.#installed = null
    await this.#flushEnd()
    if (this.#failure !== null) throw this.#failure
    await this.#write(this.#memory.installOperations(applied, hash))
    try {
      await this.#engine.persist()
    } catch (error) {
      this.#fail(error)
      throw error
    }
    this.#becomeInstalled(applied, hash)
  }

  /**
   * Clears the install flag. Call it once the WAL has the base record of the snapshot at `index`; from then on, recovery
   * treats a log that ends earlier as data loss. Does nothing if another snapshot was installed during the WAL sync.
   */
  confirmInstall(index: LogIndex): void {
    const installed = this.#installed
    if (installed?.position.index !== index || this.#failure !== null || this.#isStopped) return
    this.#installed = null
    // Ignore the rejection: `#write` has already recorded and reported the failure.
    this.#write([{ kind: 'put', key: APPLIED_KEY, value: encodeApplied(installed) }]).catch(() => undefined)
  }

  /**
   * Call after apply has stopped. Flushes unless an entry is partly applied, which is left to WAL replay. Nothing is
   * flushed afterwards, and callers that wait for a flush are rejected.
   */
  async stop(): Promise<void> {
    this.#scanner?.stop()
    if (this.#failure === null && !this.#isMidEntry && !this.#isInstalling) await this.flushAll()
    this.#isStopped = true
    this.#wakeIdle()
    await this.#flushEnd()
  }

  /** Why the unflushed writes will never reach the engine. */
  get #obstacle(): Error | null {
    return this.#failure ?? this.#abandoned
  }

  async #flushEnd(): Promise<void> {
    while (this.#memory.isFlushing && this.#failure === null) await this.#nextChange()
  }

  async #installEnd(): Promise<void> {
    while (this.#isInstalling && this.#failure === null) await this.#nextChange()
    if (this.#failure !== null && this.#isInstalling) throw this.#failure
  }

  /** Resolves when a flush or an install ends or fails. */
  #nextChange(): Promise<void> {
    return new Promise((resolve) => this.#idle.push(resolve))
  }

  #becomeInstalled(applied: AppliedRecord, hash: StoredHash): void {
    this.#memory.install(applied, hash)
    this.#applied = applied
    this.#installed = applied
    this.#timeMs = applied.timeMs
    this.#scope = applied.scope
    this.#flushed = { position: applied.position, membership: applied.membership }
    this.#flushCount += 1
    this.#isMidEntry = false
    this.#isPartlyWritten = false
    this.#isFlushWanted = false
    this.#isInstalling = false
    this.#watchers.notifyInstalled()
    this.#wakeIdle()
  }

  /** Any write error fails the store, which then writes no more batches. */
  async #write(operations: readonly EngineOperation[]): Promise<void> {
    try {
      await this.#engine.write(operations)
    } catch (error) {
      this.#fail(error)
      throw error
    }
  }

  #endFlush(batch: Batch, applied: AppliedRecord): void {
    this.#memory.endBatch(batch)
    this.#flushCount += 1
    this.#flushed = { position: applied.position, membership: applied.membership }
    this.#wakeIdle()
    if (this.#isFlushWanted) this.flush()
    this.#onFlushed()
  }

  #fail(error: unknown): void {
    if (this.#failure !== null) return
    this.#failure = toError(error)
    this.#wakeIdle()
    this.#onFailure(error)
  }

  #wakeIdle(): void {
    for (const resolve of this.#idle.splice(0)) resolve()
  }
}

function toError(error: unknown): Error {
  return error instanceof Error ? error : new Error(String(error))
}
