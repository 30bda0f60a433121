/**
 * Admits the working memory of a node's calls (docs/internals/design/memory-admission.md). A call runs if it fits into the
 * available memory and the JavaScript heap beside the leases of the running calls. Otherwise it waits, oldest call first, and is
 * refused only if it does not fit while no other call runs.
 *
 * Failure model: a lease stops counting while its call waits here, lends it to its own reads or makes no progress, because the
 * measurement covers what the call has allocated. So neither calls that wait for each other nor a stalled client can block the queue.
 */

import assert from 'node:assert/strict'
import { type StorageError, storageError } from '../../../base/errors/errors.ts'
import {
  type MemoryCosts,
  type MemoryLease,
  type MemoryLeases,
  REQUEST_PARTS,
  type ReplicationMemory,
} from '../../../base/memory-lease.ts'
import {
  AMPLE_BYTES,
  deletionLimitBytes,
  GARBAGE_BYTES_MIN,
  type HeapSizes,
  heapWorkingBytes,
  LOW_BYTES,
  loneCallBytes,
  MODERATE_BYTES_MAX,
  reserveBytesFor,
  spareBytesFor,
  workingBytes,
} from '../../../base/memory-plan.ts'
import type { Clock, Timer } from '../../../env/clock.ts'
import { type Memory, type ProcessMemory, UNLIMITED_MEMORY } from '../../../env/memory.ts'
import { GarbageMeter } from './garbage-meter.ts'
import { Account, type Ledger } from './memory-account.ts'
import { heapRefusal, refusal } from './memory-refusals.ts'

const MIB = 1024 * 1024
/** A measurement reads several files, so it is reused for this long, less the memory granted since. */
const SAMPLE_MS = 250
const POLL_MS = 100
const STALLED_MS = 10_000
/** A call with many values allocates for as long as it computes, which on a busy host takes much longer than `STALLED_MS`. */
const COMPUTING_MS_MAX = 60_000
/** How long a call waits for the memory of compactions. Under steady writes, they may follow each other without a pause. */
const COMPACTION_WAIT_MS_MAX = 30_000
/** A running call may be waiting for the engine whose compaction waits for that call's memory. */
const RESERVE_WAIT_MS_MAX = 3_000
/** After a call has ended, this long may pass until its reply is sent, its write is flushed and other threads have collected. */
const SETTLE_MS = 1_000
/** Shorter than the time after which a leader whose apply has stalled transfers leadership. */
const APPLY_WAIT_MS_MAX = 600
const APPLY_POLL_MS = 20
/** A large call is expected to recur within this time. */
const RECENT_MS = 10_000

export type WorkingMemorySources = {
  readonly clock: Pick<Clock, 'monotonicMs' | 'setTimer'>
  readonly memory: ProcessMemory
  /** Evicts cached values, so that they do not cause the refusal of a call. */
  readonly shrinkCaches?: (which: 'large' | 'all') => void
}

export type WorkingMemoryUsage = {
  readonly leasedBytes: number
  /** The further memory that waiting calls and apply have asked for. */
  readonly waitingBytes: number
  /** The memory that concurrent calls may lease at present. */
  readonly limitBytes: number
}

type Wait = PromiseWithResolvers<void> & {
  readonly account: Account
  readonly part: unknown
  readonly bytes: number
  readonly bytesMin: number
  readonly sinceMs: number
  /** Garbage was collected for this wait after the last call had settled. */
  hasCollected?: boolean
}

/**
 * A call lends its memory to nested leases while it awaits its own key reads. A replica fetches the reads of several calls
 * together, so any nested lease may be the call's. The call therefore stays paused until every borrower has ended.
 */
type Loan = {
  readonly lender: Account
  readonly borrowers: Set<Account>
  /** Resumes the call. Null while its reads are running, when further leases may borrow. */
  resume: (() => void) | null
}

export class WorkingMemory implements MemoryLeases, ReplicationMemory, Ledger {
  /** Frees the caches and garbage of the search thread. Must not reject. */
  reclaimViews: (() => Promise<void>) | null = null
  readonly #sources: WorkingMemorySources
  readonly #garbage: GarbageMeter
  readonly #accounts = new Set<Account>()
  readonly #loans = new Set<Loan>()
  /** Ordered by the age of the calls. */
  #waits: Wait[] = []
  #lastNumber = 0
  /** The sum of all accounts. */
  #heldBytes = 0
  /** The memory that apply and compactions are waiting for. */
  #awaitedBytes = 0
  /** The memory of each compaction that is running or about to. */
  readonly #reservations = new Set<{ readonly bytes: number }>()
  #sample: Memory = UNLIMITED_MEMORY
  #heap: HeapSizes = { limitBytes: Number.POSITIVE_INFINITY, usedBytes: 0 }
  /** `workingBytes` of the sample, less the memory of compactions. */
  #workingBytes = Number.MAX_SAFE_INTEGER
  #sampledMs = Number.NEGATIVE_INFINITY
  /** The most working memory that was measured since shortly before the current series of large commands. */
  #settledBytes = 0
  /** The leases released since the sample, whose memory may still be allocated. */
  #unsampledBytes = 0
  #garbageBytes = 0
  #releasedMs = Number.NEGATIVE_INFINITY
  #chargedMs = Number.NEGATIVE_INFINITY
  #collectedMs = Number.NEGATIVE_INFINITY
  #heapFullMs = Number.NEGATIVE_INFINITY
  /** Other threads are freeing memory for a waiting call, which is not refused before this time. */
  #reclaimingUntilMs = Number.NEGATIVE_INFINITY
  /** When a call last asked for memory, by its size in whole MiB. */
  readonly #askedMs = new Map<number, number>()
  #timer: Timer | null = null
  #isDue = false

  constructor(sources: WorkingMemorySources) {
    this.#sources = sources
    this.#garbage = new GarbageMeter({
      measure: () => sources.memory.measure(),
      collectGarbage: () => {
        if (this.#workingBytes < AMPLE_BYTES) sources.shrinkCaches?.('large')
        sources.memory.collectGarbage()
      },
    })
  }

  open(costs: MemoryCosts): MemoryLease {
    return new Account(this, ++this.#lastNumber, costs)
  }

  offer(account: Account, part: unknown): number {
    // All offers together take half of the memory, so that reads that wait for a load cannot starve it.
    const unofferedBytes = this.#spareBytes() - this.#sharedBytes / 2
    const bytes = this.#waits.length > 0 ? 0 : Math.max(0, Math.floor(unofferedBytes / 2))
    this.#set(account, part, bytes)
    return bytes
  }

  free(account: Account, part: unknown): void {
    this.#addGarbage(account.bytesOf(part))
    this.#set(account, part, 0)
  }

  /** Call periodically, so that `entryBytesMax` need not measure while memory is ample. */
  measure(): Memory {
    this.#sample = this.#sources.memory.measure()
    this.#heap = this.#sources.memory.measureHeap?.() ?? this.#heap
    this.#workingBytes = workingBytes(this.#unreserved)
    this.#sampledMs = this.#sources.clock.monotonicMs()
    this.#unsampledBytes = 0
    const isApplying = this.#sampledMs - this.#chargedMs < SETTLE_MS
    this.#settledBytes = Math.max(workingBytes(this.#sample), isApplying ? this.#settledBytes : 0)
    return this.#sample
  }

  get usage(): WorkingMemoryUsage {
    this.#assertAccounts()
    const waitingBytes = this.#waits.reduce(
      (sum, { account, part, bytes }) => sum + Math.max(0, bytes - account.bytesOf(part)),
      this.#awaitedBytes,
    )
    return { leasedBytes: this.#heldBytes, waitingBytes, limitBytes: Math.floor(this.#sharedBytes) }
  }

  /** The memory that the largest recent call asked for, up to that of a moderate one. */
  get recentCallBytes(): number {
    const sinceMs = this.#sources.clock.monotonicMs() - RECENT_MS
    return Math.max(0, ...[...this.#askedMs].map(([mib, atMs]) => (atMs > sinceMs ? mib * MIB : 0)))
  }

  entryBytesMax(): number {
    const isOld =
      this.#workingBytes < AMPLE_BYTES && this.#sources.clock.monotonicMs() - this.#sampledMs >= SAMPLE_MS
    if (isOld || this.#unsampledBytes > this.#workingBytes / 16) this.measure()
    // The measurement covers the allocated part of the leases, which is taken to be half.
    const bytes = this.#workingBytes - this.#heldBytes / 2
    if (bytes >= AMPLE_BYTES) return Number.POSITIVE_INFINITY
    return Math.floor(Math.max(bytes, reserveBytesFor('write', this.#sample)))
  }

  commandBytesMax(): number {
    const bytes = this.entryBytesMax()
    const settledBytes = this.#settledBytes - this.#heldBytes / 2
    return Math.max(bytes, Math.floor(Math.min(settledBytes, 2 * reserveBytesFor('write', this.#sample))))
  }

  deletionBytesMax(): number {
    const bytes = this.commandBytesMax()
    return Math.max(bytes, Math.floor(deletionLimitBytes(this.#unreserved, this.#heap) - 2 * this.#heldBytes))
  }

  admitEntry(bytes: number): StorageError | null {
    const fits = (memory: Memory): boolean => bytes <= memory.availableBytes + this.#heldBytes
    if (fits(this.#sample) || fits(this.#collect())) return null
    return refusal(bytes, this.#heldBytes, this.#sample)
  }

  charge(bytes: number): void {
    if (this.#workingBytes - bytes >= AMPLE_BYTES) return
    if (bytes > this.#workingBytes / 16) this.#chargedMs = this.#sources.clock.monotonicMs()
    this.#addGarbage(bytes)
    // One turn of the event loop can copy several large entries, so the scheduled collection may come too late.
    if (this.#unsampledBytes < Math.max(GARBAGE_BYTES_MIN, this.#workingBytes / 8)) return
    if (this.#garbageBytes > workingBytes(this.measure()) / 4) this.#collect()
  }

  untilAvailable(bytes: number): Promise<void> | null {
    if (bytes <= this.#spareBytes()) return null
    const fits = (): boolean => bytes <= this.#workingBytes
    // A long wait may cost the leadership, which only a compaction that exceeds the general reserve justifies.
    return this.#waitAheadOfLeases(bytes, fits, () =>
      this.#reservedBytes > reserveBytesFor('write', this.#sample) ? STALLED_MS : APPLY_WAIT_MS_MAX,
    )
  }

  /**
   * Sets memory aside for a compaction, and resolves with the function that releases it. A compaction cannot be refused, so this
   * only gives running calls and apply some time to end, and evicts the caches if the memory is still missing.
   */
  async reserve(bytes: number): Promise<() => void> {
    const fits = (): boolean => bytes <= spareBytesFor('write', this.#sample) - this.#heldBytes
    const isBusy = (): boolean =>
      this.#heldBytes > 0 || this.#sources.clock.monotonicMs() - this.#chargedMs < SETTLE_MS
    await this.#waitAheadOfLeases(bytes, fits, () => (isBusy() ? RESERVE_WAIT_MS_MAX : 0))
    if (!fits()) {
      this.#sources.shrinkCaches?.('all')
      this.#garbage.collect()
    }
    const reservation = { bytes }
    this.#reservations.add(reservation)
    this.measure()
    return () => {
      this.#reservations.delete(reservation)
      this.measure()
    }
  }

  /** Delays new leases and collects garbage until `fits` holds for a new measurement, or until the timeout. */
  #waitAheadOfLeases(bytes: number, fits: () => boolean, timeoutMs: () => number): Promise<void> | null {
    this.measure()
    if (fits()) return null
    const { clock } = this.#sources
    const startMs = clock.monotonicMs()
    const { promise, resolve } = Promise.withResolvers<void>()
    const poll = (delayMs: number): void =>
      void clock.setTimer(delayMs, () => {
        this.measure()
        if (!fits()) this.#collect()
        const nextMs = Math.min(2 * delayMs, APPLY_WAIT_MS_MAX)
        if (!fits() && clock.monotonicMs() + nextMs < startMs + timeoutMs()) return poll(nextMs)
        this.#awaitedBytes -= Math.ceil(bytes)
        resolve()
      })
    this.#awaitedBytes += Math.ceil(bytes)
    if (this.#sample.availableBytes < LOW_BYTES) void this.#sources.memory.collectApplicationGarbage?.()
    poll(APPLY_POLL_MS)
    return promise
  }

  /** The memory of the largest compaction, because the engines run one at a time. */
  get #reservedBytes(): number {
    return Math.max(0, ...[...this.#reservations].map(({ bytes }) => bytes))
  }

  /** The sample less the reserved memory. The sample may already cover a part of that, so a quarter stays available for small calls. */
  get #unreserved(): Memory {
    const { availableBytes } = this.#sample
    return {
      ...this.#sample,
      availableBytes: Math.max(availableBytes - this.#reservedBytes, availableBytes / 4),
    }
  }

  #collect(): Memory {
    this.#garbage.collect()
    return this.measure()
  }

  hold(account: Account, part: unknown, bytes: number, bytesMin: number): Promise<void> | null {
    assert(bytesMin >= 0 && bytesMin <= bytes, 'the size of a lease is invalid')
    const growth = bytes - account.bytesOf(part)
    if (account.isReleased) return growth > 0 ? Promise.reject(storageError('cancelled')) : null
    if (bytes >= MIB) {
      const mib = Math.floor(Math.min(account.bytes + growth, MODERATE_BYTES_MAX) / MIB)
      this.#askedMs.set(mib, this.#sources.clock.monotonicMs())
    }
    // Other calls may have been granted the memory of a stalled upload, so it is admitted again when it is complete.
    const isResuming =
      growth === 0 && part === 'request' && this.#sources.clock.monotonicMs() - account.activeMs >= STALLED_MS
    if ((growth <= 0 && !isResuming) || (this.#waits.length === 0 && growth <= this.#spareBytes())) {
      this.#set(account, part, bytes)
      return null
    }
    const sinceMs = this.#sources.clock.monotonicMs()
    const wait = { account, part, bytes, bytesMin, sinceMs, ...Promise.withResolvers<void>() }
    account.waitCount += 1
    this.#waits.splice(this.#waits.findLastIndex((one) => one.account.number <= account.number) + 1, 0, wait)
    this.#schedule(0)
    return wait.promise
  }

  #set(account: Account, part: unknown, bytes: number): void {
    if (account.isReleased) return
    const growth = bytes - account.bytesOf(part)
    if (bytes === 0) account.parts?.delete(part)
    else (account.parts ??= new Map()).set(part, bytes)
    account.bytes += growth
    account.activeMs = this.#sources.clock.monotonicMs()
    this.#heldBytes += growth
    this.#accounts.add(account)
    if (growth < 0 && this.#waits.length > 0) this.#schedule(0)
  }

  release(account: Account): void {
    if (account.isReleased) return
    account.isReleased = true
    this.#accounts.delete(account)
    if (account.bytes === 0 && account.waitCount === 0) return
    for (const wait of this.#waits) if (wait.account === account) wait.reject(storageError('cancelled'))
    this.#waits = this.#waits.filter((wait) => wait.account !== account)
    this.#heldBytes -= account.bytes
    assert(
      this.#accounts.size > 0 ? this.#heldBytes >= 0 : this.#heldBytes === 0,
      'leased memory has no owner',
    )
    // A refused call leaves only garbage, so the next one need not wait for it to settle.
    if (account.wasRefused) this.#collectedMs = Number.NEGATIVE_INFINITY
    // Ignore small calls, or steady traffic would postpone every refusal.
    else if (account.bytes > this.#workingBytes / 16) this.#releasedMs = this.#sources.clock.monotonicMs()
    this.#addGarbage(account.bytes)
  }

  async lend<Result>(lender: Account, reads: Promise<Result>): Promise<Result> {
    const loan: Loan = { lender, borrowers: new Set(), resume: null }
    this.#loans.add(loan)
    try {
      return await reads
    } finally {
      if (loan.borrowers.size > 0)
        await new Promise<void>((resume) => {
          loan.resume = resume
          this.#schedule(0)
        })
      this.#loans.delete(loan)
    }
  }

  /** Resumes each lender whose borrowers have ended or stalled. Returns whether any lender still waits for a borrower. */
  #resumeLenders(): boolean {
    const nowMs = this.#sources.clock.monotonicMs()
    let isWaiting = false
    for (const { lender, borrowers, resume } of this.#loans) {
      if (resume === null) continue
      const isInUse = [...borrowers].some((one) => !one.isReleased && nowMs - one.activeMs < STALLED_MS)
      if (isInUse && !lender.isReleased) isWaiting = true
      else resume()
    }
    return isWaiting
  }

  /** The loans whose memory the wait may use. */
  #loansFor({ account }: Wait): Loan[] {
    if (!account.isNested) return []
    return [...this.#loans].filter(({ resume, borrowers }) => resume === null || borrowers.has(account))
  }

  #addGarbage(bytes: number): void {
    this.#unsampledBytes += bytes
    this.#garbageBytes += bytes
    this.#schedule(0)
  }

  /** Takes time in proportion to the open leases, so it does not run for every call. */
  #assertAccounts(): void {
    let heldBytes = 0
    for (const { parts, bytes, isReleased } of this.#accounts) {
      assert(!isReleased, 'a released lease holds memory')
      assert.equal(
        [...(parts?.values() ?? [])].reduce((sum, part) => sum + part, 0),
        bytes,
        'a lease differs from the sum of its parts',
      )
      heldBytes += bytes
    }
    assert.equal(heldBytes, this.#heldBytes, 'the leased memory differs from the sum of the leases')
    assert(this.#awaitedBytes >= 0, 'apply ended a wait twice')
    for (const [account, waits] of Map.groupBy(this.#waits, (wait) => wait.account))
      assert(!account.isReleased && account.waitCount === waits.length, 'a lease has miscounted its waits')
  }

  /** The memory of concurrent calls. Only these are limited by the heap, because a call may keep all of its data outside it. */
  get #sharedBytes(): number {
    return Math.min(this.#workingBytes, heapWorkingBytes(this.#heap))
  }

  /** A cheap lower bound on the memory that can be granted. */
  #spareBytes(): number {
    const isOld = this.#sources.clock.monotonicMs() - this.#sampledMs >= SAMPLE_MS
    if (isOld || this.#unsampledBytes > this.#sharedBytes / 4) this.measure()
    return this.#sharedBytes - this.#unsampledBytes - this.#heldBytes - this.#awaitedBytes
  }

  /** Uses a later turn, in which the buffers of an ended call are unreachable. */
  #schedule(delayMs: number): void {
    if (this.#isDue) return
    this.#isDue = delayMs === 0
    this.#timer?.cancel()
    this.#timer = this.#sources.clock.setTimer(delayMs, () => {
      this.#isDue = false
      const hasCollected = this.#garbage.add(this.#garbageBytes)
      this.#garbageBytes = 0
      if (hasCollected || this.#waits.length > 0) this.measure()
      for (let wait = this.#nextWait(); wait !== undefined && this.#decide(wait); wait = this.#nextWait()) {
        this.#waits.splice(this.#waits.indexOf(wait), 1)
        wait.account.waitCount -= 1
      }
      const isLenderWaiting = this.#resumeLenders()
      if (this.#waits.length === 0 && !isLenderWaiting) return
      this.#assertAccounts()
      this.#schedule(POLL_MS)
    })
  }

  /** The oldest wait, unless a running call may be waiting for a nested one, or for the front of a commit queue. */
  #nextWait(): Wait | undefined {
    const borrowing = this.#loans.size > 0 && this.#waits.find((wait) => this.#loansFor(wait).length > 0)
    if (borrowing) return borrowing
    const front = this.#waits.find(({ account }) => account.awaitedFrames > 0)
    if (front !== undefined) return front
    const nested = this.#waits.find(({ account }) => account.isNested)
    const isAwaited = nested !== undefined && [...this.#accounts].some((one) => this.#mayAwait(one, nested))
    return isAwaited ? nested : this.#waits[0]
  }

  /** Whether the wait may belong to this call. By now the measurement covers the call's request. */
  #mayAwait(call: Account, { account }: Wait): boolean {
    if (!account.isNested || call.isNested || call.bytes === 0 || call.waitCount > 0) return false
    const idleMs = this.#sources.clock.monotonicMs() - call.activeMs
    return idleMs >= SETTLE_MS && idleMs < STALLED_MS
  }

  /** The leases beside a wait: those that may still allocate, and those of waiting, lending or stalled calls. */
  #othersOf(
    wait: Wait,
    loans: readonly Loan[],
  ): { readonly runningBytes: number; readonly stoppedBytes: number } {
    const nowMs = this.#sources.clock.monotonicMs()
    let [runningBytes, stoppedBytes] = [this.#awaitedBytes, 0]
    for (const other of this.#accounts) {
      if (other === wait.account) continue
      const isBehind = wait.account.awaitedFrames > 0 && other.queuedFrames > 0 && other.awaitedFrames === 0
      const isPaused = isBehind || other.waitCount > 0 || loans.some(({ lender }) => lender === other)
      // A nested lease may be what that call is waiting for.
      const isComputing = !wait.account.isNested && other.bytesOf('parsed') + other.bytesOf('values') > 0
      if (!isPaused && nowMs - other.activeMs < (isComputing ? COMPUTING_MS_MAX : STALLED_MS))
        runningBytes += other.bytes
      else stoppedBytes += other.bytes
      if (!isPaused && this.#mayAwait(other, wait))
        for (const name of REQUEST_PARTS) runningBytes -= other.bytesOf(name)
    }
    return { runningBytes, stoppedBytes }
  }

  /** Grants or refuses the wait. Returns false if it continues. */
  #decide(wait: Wait): boolean {
    const { account, part, bytes, bytesMin } = wait
    const nowMs = this.#sources.clock.monotonicMs()
    const loans = this.#loansFor(wait)
    const { runningBytes, stoppedBytes } = this.#othersOf(wait, loans)
    const ownBytes = account.bytes - account.bytesOf(part)
    if (this.#isHeapFull()) {
      // What the call has read may fill the heap itself. Otherwise running calls, unsent replies and unflushed writes may free it.
      const isTooLarge = ownBytes > this.#heap.limitBytes && runningBytes + stoppedBytes === 0
      if (nowMs - wait.sinceMs < (isTooLarge ? SETTLE_MS : STALLED_MS)) return false
      return this.#refuse(wait, heapRefusal(isTooLarge, this.#heap))
    }
    const isAlone = runningBytes === 0
    if (ownBytes + bytes + runningBytes <= (isAlone ? this.#workingBytes : this.#sharedBytes))
      return this.#grant(wait, bytes)

    const neededBytes = ownBytes + bytesMin
    const reservedBytes = this.#reservedBytes
    if (neededBytes < this.#sample.limitBytes) {
      const loneBytes = loneCallBytes(this.#unreserved)
      if (runningBytes > 0 && neededBytes <= loneBytes + runningBytes + stoppedBytes) return false
      const lacksReserved = neededBytes > loneBytes && neededBytes <= loneBytes + reservedBytes
      if (lacksReserved && nowMs - wait.sinceMs < COMPACTION_WAIT_MS_MAX) return false
      // The read may belong to another call. A lender then ends soon, and frees what it has allocated.
      if (loans.length > 0 && nowMs - wait.sinceMs < SETTLE_MS) return false
      // The writes of other gateways have no lease here, but they end too.
      const isReplicating = nowMs - this.#chargedMs < SETTLE_MS && nowMs - wait.sinceMs < STALLED_MS
      const mayFit = neededBytes <= Math.max(MODERATE_BYTES_MAX, this.#sample.availableBytes)
      const isSettled = nowMs - this.#releasedMs >= SETTLE_MS && !(isReplicating && mayFit)
      if (!wait.hasCollected && nowMs - this.#collectedMs >= SETTLE_MS / 2) {
        if (mayFit) this.#sources.shrinkCaches?.('all')
        this.#reclaim(wait, isSettled)
        return false
      }
      if (!isSettled || nowMs < this.#reclaimingUntilMs) return false
      if (isAlone && neededBytes <= loneBytes) return this.#grant(wait, bytesMin)
    }
    return this.#refuse(wait, refusal(neededBytes, stoppedBytes + reservedBytes, this.#unreserved))
  }

  /** Collects garbage to find out. V8 aborts if collections of a full heap follow each other closely, so that result is reused. */
  #isHeapFull(): boolean {
    if (heapWorkingBytes(this.#heap) > 0) return false
    const { clock, shrinkCaches } = this.#sources
    if (clock.monotonicMs() - this.#heapFullMs < SETTLE_MS / 2) return true
    this.#collect()
    if (heapWorkingBytes(this.#heap) > 0) return false
    shrinkCaches?.('all')
    this.#heapFullMs = clock.monotonicMs()
    return true
  }

  #refuse(wait: Wait, error: StorageError): true {
    wait.account.wasRefused = true
    wait.reject(error)
    return true
  }

  #grant(wait: Wait, bytes: number): true {
    for (const { borrowers } of this.#loansFor(wait)) borrowers.add(wait.account)
    this.#set(wait.account, wait.part, bytes)
    wait.resolve()
    return true
  }

  /** Collects the garbage of this thread, the search thread and the application, for a call that does not fit alone. */
  #reclaim(wait: Wait, isSettled: boolean): void {
    const { clock, memory } = this.#sources
    this.#garbage.collect()
    this.#collectedMs = clock.monotonicMs()
    wait.hasCollected = isSettled
    const untilMs = this.#collectedMs + SETTLE_MS
    this.#reclaimingUntilMs = untilMs
    void Promise.all([this.reclaimViews?.(), memory.collectApplicationGarbage?.()]).then(() => {
      if (this.#reclaimingUntilMs === untilMs) this.#reclaimingUntilMs = Number.NEGATIVE_INFINITY
    })
  }
}
