/**
 * Admits the working memory of a node's calls (docs/internals/design/memory-admission.md). A call runs if it fits into the
 * measured available memory beside the leases of the running calls. Otherwise it waits, oldest call first, and is refused only if
 * it does not fit while no other call runs.
 *
 * Failure model: a lease stops counting while its call waits here or makes no progress, because the measurement covers what the
 * call has allocated. So neither calls that wait for each other nor a stalled client can block the queue.
 */
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import {
  type MemoryCosts,
  type MemoryLease,
  type MemoryLeases,
  REQUEST_PARTS,
  type ReplicationMemory,
  TOO_LARGE,
} from '../../base/memory-lease.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import {
  type Memory,
  memoryAdvice,
  type ProcessMemory,
  reserveBytesFor,
  UNLIMITED_MEMORY,
} from '../../env/memory.ts'
import { formatMib } from './disk-budget.ts'
import { GarbageMeter } from './garbage-meter.ts'

const MIB = 1024 * 1024
/** A measurement reads several files, so it is reused for this long, less the memory granted since. */
const SAMPLE_MS = 250
const POLL_MS = 100
const STALLED_MS = 10_000
/** After a call has ended, this long may pass until its reply is sent, its write is flushed and other threads have collected. */
const SETTLE_MS = 1_000
/** The share of the room that all offers may take, so that reads that wait for a load cannot starve it. Each takes half of what is left. */
const OFFERED_SHARE = 1 / 2
/** Calls may use this share of the available memory even within the reserve, so that reads and deletes continue. */
const ROOM_SHARE_MIN = 1 / 2
const MODERATE_BYTES_MAX = 80 * MIB
/** With this much room, the fixed limits of a command are stricter than a memory limit (kv/command-limits.ts). */
const AMPLE_BYTES = 640 * MIB
/** Shorter than the time after which a leader whose apply has stalled transfers leadership. */
const APPLY_WAIT_MS_MAX = 600
const APPLY_POLL_MS = 20
/** A large call is expected to recur within this time. */
const RECENT_MS = 10_000
/** The least garbage between two collections within one turn. */
const CHARGED_BYTES_MIN = 8 * MIB

export type WorkingMemorySources = {
  readonly clock: Pick<Clock, 'monotonicMs' | 'setTimer'>
  readonly memory: ProcessMemory
  /** Evicts cached values, so that they do not cause the refusal of a call. */
  readonly shrinkCaches?: (which: 'large' | 'all') => void
}

type Account = {
  readonly number: number
  readonly isNested: boolean
  readonly parts: Map<unknown, number>
  bytes: number
  /** When the call last asked for memory or was granted it. */
  activeMs: number
  waitCount: number
  isReleased: boolean
  wasRefused?: true
}

type Wait = PromiseWithResolvers<void> & {
  readonly account: Account
  readonly part: unknown
  readonly bytes: number
  readonly sinceMs: number
  /** Garbage was collected for this wait after the last call had settled. */
  hasCollected?: boolean
}

export class WorkingMemory implements MemoryLeases, ReplicationMemory {
  readonly #sources: WorkingMemorySources
  readonly #garbage: GarbageMeter
  readonly #accounts = new Set<Account>()
  /** Ordered by the age of the calls. */
  #waits: Wait[] = []
  #lastNumber = 0
  #heldBytes = 0
  /** The memory that apply is waiting for. */
  #awaitedBytes = 0
  #sample: Memory = UNLIMITED_MEMORY
  #sampledMs = Number.NEGATIVE_INFINITY
  /** The most room that was measured since shortly before the current series of large commands. */
  #settledBytes = 0
  /** The leases released since the sample, whose memory may still be allocated. */
  #unsampledBytes = 0
  #garbageBytes = 0
  #releasedMs = Number.NEGATIVE_INFINITY
  #chargedMs = Number.NEGATIVE_INFINITY
  #collectedMs = Number.NEGATIVE_INFINITY
  /** When a call last asked for memory, by its size in whole MiB. */
  readonly #askedMs = new Map<number, number>()
  #timer: Timer | null = null
  #isDue = false

  constructor(sources: WorkingMemorySources) {
    this.#sources = sources
    this.#garbage = new GarbageMeter({
      measure: () => sources.memory.measure(),
      collectGarbage: () => {
        if (roomOf(this.#sample) < AMPLE_BYTES) sources.shrinkCaches?.('large')
        sources.memory.collectGarbage()
      },
    })
  }

  open(costs: MemoryCosts): MemoryLease {
    const number = ++this.#lastNumber
    const account: Account = {
      number,
      isNested: costs.isNested === true,
      parts: new Map(),
      bytes: 0,
      activeMs: 0,
      waitCount: 0,
      isReleased: false,
    }
    return {
      costs,
      hold: (part, bytes) => this.#hold(account, part, bytes),
      offer: (part) => {
        const unofferedBytes = this.#spareBytes() - roomOf(this.#sample) * (1 - OFFERED_SHARE)
        const bytes = this.#waits.length > 0 ? 0 : Math.max(0, Math.floor(unofferedBytes / 2))
        this.#set(account, part, bytes)
        return bytes
      },
      heldBeside: (part) => account.bytes - (account.parts.get(part) ?? 0),
      free: (part) => {
        this.#addGarbage(account.parts.get(part) ?? 0)
        this.#set(account, part, 0)
      },
      release: () => this.#release(account),
    }
  }

  /** Call periodically, so that `entryBytesMax` need not measure while memory is ample. */
  measure(): Memory {
    this.#sample = this.#sources.memory.measure()
    this.#sampledMs = this.#sources.clock.monotonicMs()
    this.#unsampledBytes = 0
    const isApplying = this.#sampledMs - this.#chargedMs < SETTLE_MS
    this.#settledBytes = Math.max(roomOf(this.#sample), isApplying ? this.#settledBytes : 0)
    return this.#sample
  }

  /** The memory that the largest recent call asked for, up to that of a moderate one. */
  get recentCallBytes(): number {
    const sinceMs = this.#sources.clock.monotonicMs() - RECENT_MS
    return Math.max(0, ...[...this.#askedMs].map(([mib, atMs]) => (atMs > sinceMs ? mib * MIB : 0)))
  }

  entryBytesMax(): number {
    const isOld =
      roomOf(this.#sample) < AMPLE_BYTES && this.#sources.clock.monotonicMs() - this.#sampledMs >= SAMPLE_MS
    if (isOld || this.#unsampledBytes > roomOf(this.#sample) / 16) this.measure()
    // The measurement covers the allocated part of the leases, which is taken to be half.
    const bytes = roomOf(this.#sample) - this.#heldBytes / 2
    if (bytes >= AMPLE_BYTES) return Number.POSITIVE_INFINITY
    return Math.floor(Math.max(bytes, reserveBytesFor('write', this.#sample)))
  }

  commandBytesMax(): number {
    const bytes = this.entryBytesMax()
    const settledBytes = this.#settledBytes - this.#heldBytes / 2
    return Math.max(bytes, Math.floor(Math.min(settledBytes, 2 * reserveBytesFor('write', this.#sample))))
  }

  admitEntry(bytes: number): StorageError | null {
    const fits = (memory: Memory): boolean => bytes <= memory.availableBytes + this.#heldBytes
    if (fits(this.#sample) || fits(this.#collect())) return null
    return refusal(bytes, this.#heldBytes, this.#sample)
  }

  charge(bytes: number): void {
    if (roomOf(this.#sample) - bytes >= AMPLE_BYTES) return
    if (bytes > roomOf(this.#sample) / 16) this.#chargedMs = this.#sources.clock.monotonicMs()
    this.#addGarbage(bytes)
    // One turn of the event loop can copy several large entries, so the scheduled collection may come too late.
    if (this.#unsampledBytes < Math.max(CHARGED_BYTES_MIN, roomOf(this.#sample) / 8)) return
    if (this.#garbageBytes > roomOf(this.measure()) / 4) this.#collect()
  }

  untilAvailable(bytes: number): Promise<void> | null {
    if (bytes <= this.#spareBytes() || bytes <= roomOf(this.measure())) return null
    const { clock } = this.#sources
    const endMs = clock.monotonicMs() + APPLY_WAIT_MS_MAX
    const { promise, resolve } = Promise.withResolvers<void>()
    const poll = (delayMs: number): void =>
      void clock.setTimer(delayMs, () => {
        const isAvailable = bytes <= roomOf(this.measure()) || bytes <= roomOf(this.#collect())
        if (!isAvailable && clock.monotonicMs() + 2 * delayMs < endMs) return poll(2 * delayMs)
        this.#awaitedBytes -= bytes
        resolve()
      })
    this.#awaitedBytes += bytes
    poll(APPLY_POLL_MS)
    return promise
  }

  #collect(): Memory {
    this.#garbage.collect()
    return this.measure()
  }

  #hold(account: Account, part: unknown, wanted: number): Promise<void> | null {
    const bytes = Math.ceil(wanted)
    const growth = bytes - (account.parts.get(part) ?? 0)
    if (growth > 0 && account.isReleased) return Promise.reject(storageError('cancelled'))
    if (bytes >= MIB) {
      const mib = Math.floor(Math.min(account.bytes + growth, MODERATE_BYTES_MAX) / MIB)
      this.#askedMs.set(mib, this.#sources.clock.monotonicMs())
    }
    if (growth <= 0 || (this.#waits.length === 0 && growth <= this.#spareBytes())) {
      this.#set(account, part, bytes)
      return null
    }
    const sinceMs = this.#sources.clock.monotonicMs()
    const wait = { account, part, bytes, sinceMs, ...Promise.withResolvers<void>() }
    account.waitCount += 1
    this.#waits.splice(this.#waits.findLastIndex((one) => one.account.number <= account.number) + 1, 0, wait)
    this.#schedule(0)
    return wait.promise
  }

  #set(account: Account, part: unknown, bytes: number): void {
    if (account.isReleased) return
    const growth = bytes - (account.parts.get(part) ?? 0)
    if (bytes === 0) account.parts.delete(part)
    else account.parts.set(part, bytes)
    account.bytes += growth
    account.activeMs = this.#sources.clock.monotonicMs()
    this.#heldBytes += growth
    this.#accounts.add(account)
    if (growth < 0 && this.#waits.length > 0) this.#schedule(0)
  }

  #release(account: Account): void {
    if (account.isReleased) return
    account.isReleased = true
    this.#accounts.delete(account)
    if (account.bytes === 0 && account.waitCount === 0) return
    for (const wait of this.#waits) if (wait.account === account) wait.reject(storageError('cancelled'))
    this.#waits = this.#waits.filter((wait) => wait.account !== account)
    this.#heldBytes -= account.bytes
    // A refused call leaves only garbage, so the next one need not wait for it to settle.
    if (account.wasRefused) this.#collectedMs = Number.NEGATIVE_INFINITY
    // Ignore small calls, or steady traffic would postpone every refusal.
    else if (account.bytes > roomOf(this.#sample) / 16) this.#releasedMs = this.#sources.clock.monotonicMs()
    this.#addGarbage(account.bytes)
  }

  #addGarbage(bytes: number): void {
    this.#unsampledBytes += bytes
    this.#garbageBytes += bytes
    this.#schedule(0)
  }

  /** A cheap lower bound on the memory that can be granted. */
  #spareBytes(): number {
    const isOld = this.#sources.clock.monotonicMs() - this.#sampledMs >= SAMPLE_MS
    if (isOld || this.#unsampledBytes > roomOf(this.#sample) / 4) this.measure()
    return roomOf(this.#sample) - this.#unsampledBytes - this.#heldBytes - this.#awaitedBytes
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
      if (this.#waits.length > 0) this.#schedule(POLL_MS)
    })
  }

  /** The oldest wait, unless a running call may be waiting for a nested one. */
  #nextWait(): Wait | undefined {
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

  /** Grants or refuses the wait. Returns false if it continues. */
  #decide(wait: Wait): boolean {
    const { account, part, bytes } = wait
    const nowMs = this.#sources.clock.monotonicMs()
    const neededBytes = account.bytes - (account.parts.get(part) ?? 0) + bytes
    let [runningBytes, stoppedBytes] = [this.#awaitedBytes, 0]
    for (const other of this.#accounts) {
      if (other === account) continue
      if (other.waitCount === 0 && nowMs - other.activeMs < STALLED_MS) runningBytes += other.bytes
      else stoppedBytes += other.bytes
      if (this.#mayAwait(other, wait))
        for (const name of REQUEST_PARTS) runningBytes -= other.parts.get(name) ?? 0
    }
    if (neededBytes + runningBytes <= roomOf(this.#sample)) {
      this.#set(account, part, bytes)
      wait.resolve()
      return true
    }
    const canFit = neededBytes < this.#sample.limitBytes
    const mayFitLater = neededBytes <= roomOf(this.#sample) + runningBytes + stoppedBytes
    if (canFit && mayFitLater && runningBytes > 0) return false
    // The writes of other gateways have no lease here, but they end too.
    const isReplicating = nowMs - this.#chargedMs < SETTLE_MS && nowMs - wait.sinceMs < STALLED_MS
    const isSettled =
      nowMs - this.#releasedMs >= SETTLE_MS && !(isReplicating && neededBytes <= MODERATE_BYTES_MAX)
    if (canFit && !wait.hasCollected && nowMs - this.#collectedMs >= SETTLE_MS / 2) {
      if (neededBytes <= MODERATE_BYTES_MAX) this.#sources.shrinkCaches?.('all')
      this.#garbage.collect()
      this.#collectedMs = this.#sources.clock.monotonicMs()
      wait.hasCollected = isSettled
      return false
    }
    if (canFit && !isSettled) return false
    account.wasRefused = true
    wait.reject(refusal(neededBytes, stoppedBytes, this.#sample))
    return true
  }
}

function roomOf(memory: Memory): number {
  const { availableBytes } = memory
  const reserveBytes = reserveBytesFor('write', memory)
  // Large calls leave a second reserve, because they also make the shrunken heaps of all threads grow again.
  const moderateBytes = Math.min(availableBytes - reserveBytes, MODERATE_BYTES_MAX)
  const bytes = Math.max(availableBytes - 2 * reserveBytes, moderateBytes, availableBytes * ROOM_SHARE_MIN)
  return Math.min(bytes, Number.MAX_SAFE_INTEGER)
}

/** The size of the call is not the cause if other calls may hold the missing memory, or if a node without a shortage has room for it. */
function refusal(neededBytes: number, stoppedBytes: number, memory: Memory): StorageError {
  const healthyBytes = reserveBytesFor('insert', memory) - reserveBytesFor('write', memory)
  const isTooLarge =
    neededBytes > Math.min(memory.limitBytes, Math.max(healthyBytes, roomOf(memory) + stoppedBytes))
  const sizes = `it needs at least ${formatMib(neededBytes)} MiB of working memory, and ${formatMib(roomOf(memory))} MiB are available`
  return storageError('memoryExhausted', {
    message: `${isTooLarge ? `the call is ${TOO_LARGE}` : 'no memory for the call at present'}: ${sizes}`,
    hint: `${isTooLarge ? 'Read' : 'Retry, read'} or write fewer rows, fields or keys at a time, or ${memoryAdvice(memory)}.`,
    healsByItself: !isTooLarge,
  })
}
