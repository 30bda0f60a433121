/**
 * Measures the disk against the space budget (docs/operations/disk-space.md), admits writes against it, and maintains the reserve file.
 *
 * Failure model: a measurement that fails rejects and leaves the previous one in force.
 */

import { type StorageError, storageError } from '../../../base/errors/errors.ts'
import { type Clock, sleep } from '../../../env/clock.ts'
import type { Disk, FreeSpace } from '../../../env/disk.ts'
import type { EngineSpace, EngineUsage } from '../../../env/engine-space.ts'
import type { Logger } from '../../../env/logger.ts'
import type { Random } from '../../../env/random.ts'
import { ReserveFile } from '../../../storage/space/reserve-file.ts'
import {
  computeBudget,
  planSpace,
  type SpaceBudget,
  STORED_COST_FACTOR,
} from '../../../storage/space/space-budget.ts'

const MIB = 1024 * 1024
/**
 * The number of extra measurements that must confirm a change between full and not full. A measurement is not atomic, and is
 * inaccurate if a compaction ends during it.
 */
const CONFIRMATIONS = 2
const CONFIRM_DELAY_MS = 25
/** With this much space available, creating the reserve file is delayed, so a short-lived node never writes it. */
const SUFFICIENT_BYTES = 4_096 * MIB
const RESERVE_DELAY_MS = 60_000
/** Until then, a start on a full disk has only the preallocated WAL segment to release, which suffices for this many engines. */
const UNRESERVED_ENGINES_MAX = 2
/** That segment covers the flush of about this share of the WAL's size. Commands such as COPY write far more than they log. */
const UNRESERVED_WAL_SHARE = 1 / 3
/**
 * The peak disk usage per written byte. While a write is being stored, it also has copies in the node's WAL and in the
 * engine's WAL.
 */
const PEAK_COST_FACTOR = STORED_COST_FACTOR + 2
const HINT = 'Reads and deletes continue. Delete data or add disk space; writes then resume automatically.'

export type DiskBudgetWorld = {
  readonly clock: Clock
  readonly random: Random
  readonly disk: Disk
  readonly logger: Logger
  readonly engineSpace?: EngineSpace
}

export type DiskBudgetSources = {
  readonly minFreeBytes: number
  readonly walBytes: () => number
  /** A running total of the bytes that this node's replicas have applied. */
  readonly appliedBytes: () => number
  /** Accepted writes that have not reached an engine. */
  readonly backlogBytes: () => number
  readonly history?: {
    readonly bytes: () => number
    readonly pinnedBytes: () => number
    /** Deletes the files of the log history that exceed their share of this measurement. Returns whether there were any. */
    readonly trim: (found: Measurement) => Promise<boolean>
  }
}

export type Measurement = SpaceBudget & {
  readonly space: FreeSpace
  readonly engines: ReadonlyMap<string, EngineUsage>
  readonly reserveBytes: number
  readonly historyBytes: number
  /** The part of the log history that is deleted as space runs low. */
  readonly evictableHistoryBytes: number
  /** The running total of admitted bytes that this measurement covers. */
  readonly admittedBytes: number
  /** The running total of applied bytes that this measurement covers. It includes the writes that a follower replicates. */
  readonly appliedBytes: number
}

export class DiskBudget {
  readonly #world: DiskBudgetWorld
  readonly #sources: DiskBudgetSources
  readonly #reserve: ReserveFile
  readonly #createdMs: number
  #latest: Measurement | null = null
  #shortage: StorageError | null = null
  #admittedBytes = 0

  constructor(world: DiskBudgetWorld, sources: DiskBudgetSources) {
    this.#world = world
    this.#sources = sources
    this.#reserve = new ReserveFile(world.disk, world.random)
    this.#createdMs = world.clock.monotonicMs()
  }

  get latest(): Measurement | null {
    return this.#latest
  }

  /** Non-null while the disk is full. Carries the figures of the latest measurement. */
  get shortage(): StorageError | null {
    return this.#shortage
  }

  /** A second of writes could use up a large part of the budget. */
  get isTight(): boolean {
    return this.#latest !== null && this.#latest.availableBytes < SUFFICIENT_BYTES
  }

  /** The writes since the latest measurement may have used up half of what was available. */
  get isStale(): boolean {
    if (this.#latest === null) return false
    const { appliedBytes, availableBytes, slackBytes } = this.#latest
    const usedBytes = STORED_COST_FACTOR * (this.#sources.appliedBytes() - appliedBytes)
    return 2 * usedBytes > Math.max(availableBytes, slackBytes / 4)
  }

  /** Charges a write to the budget, or returns why it does not fit. */
  admit(bytes: number): StorageError | null {
    const latest = this.#latest
    if (latest === null) return null
    const leftBytes = latest.availableBytes + latest.slackBytes - this.#unmeasuredBytes(latest)
    if (PEAK_COST_FACTOR * bytes <= leftBytes) {
      this.#admittedBytes += bytes
      return null
    }
    return storageError('diskFull', {
      message: `a write of ${bytes} bytes needs ${formatMib(PEAK_COST_FACTOR * bytes)} MiB of disk space while it is stored, and ${formatMib(Math.max(0, leftBytes))} MiB are available`,
      hint: HINT,
    })
  }

  /** Calls must not overlap. */
  async update(): Promise<Measurement> {
    const wasFull = this.#shortage !== null
    const isFull = (one: Measurement): boolean => one.availableBytes < (wasFull ? resumeMarginOf(one) : 0)
    let found = await this.#measure()
    // The log history gives way first, so that only its pinned entries can cause a write to be rejected.
    if ((await this.#sources.history?.trim(found)) === true) found = await this.#measure()
    for (let count = 0; count < CONFIRMATIONS && isFull(found) !== wasFull; count++) {
      await sleep(this.#world.clock, CONFIRM_DELAY_MS)
      found = await this.#measure()
    }
    this.#latest = found
    this.#shortage = isFull(found) ? diskFull(found) : null
    await this.#resizeReserve(found).catch((error: unknown) =>
      this.#world.logger.warning('resizing the disk reserve failed; retrying', { error }),
    )
    return found
  }

  #unmeasuredBytes({ admittedBytes }: Measurement): number {
    return STORED_COST_FACTOR * (this.#admittedBytes - admittedBytes)
  }

  async #measure(): Promise<Measurement> {
    const { disk, engineSpace } = this.#world
    const admittedBytes = this.#admittedBytes
    const appliedBytes = this.#sources.appliedBytes()
    const backlogBytes = this.#sources.backlogBytes()
    const engines = (await engineSpace?.usage()) ?? new Map<string, EngineUsage>()
    const space = await disk.freeSpace()
    const walBytes = this.#sources.walBytes()
    const historyBytes = this.#sources.history?.bytes() ?? 0
    const evictableHistoryBytes = historyBytes - (this.#sources.history?.pinnedBytes() ?? 0)
    const reserveBytes = planSpace(space.totalBytes).reserveBytes === 0 ? 0 : await this.#reserve.size()
    const usage = { space, engines: [...engines.values()], walBytes, reserveBytes, backlogBytes }
    return {
      ...computeBudget(usage, this.#sources.minFreeBytes),
      space,
      engines,
      reserveBytes,
      historyBytes,
      evictableHistoryBytes,
      admittedBytes,
      appliedBytes,
    }
  }

  async #resizeReserve({
    space: { freeBytes, totalBytes },
    reserveBytes,
    engines,
    appliedBytes,
  }: Measurement): Promise<void> {
    const { clock, disk, logger } = this.#world
    if (disk.isTemporary === true) return
    const fullBytes = planSpace(totalBytes).reserveBytes
    const halfBytes = Math.floor(fullBytes / 2)
    if (freeBytes < halfBytes && reserveBytes > halfBytes) {
      await this.#reserve.resize(halfBytes)
      logger.warning('the disk is nearly full; released half of the reserve', { freeBytes })
      return
    }
    const targetBytes = this.#shortage === null ? fullBytes : halfBytes
    const isDue =
      this.isTight ||
      engines.size > UNRESERVED_ENGINES_MAX ||
      appliedBytes > UNRESERVED_WAL_SHARE * this.#sources.walBytes() ||
      clock.monotonicMs() - this.#createdMs >= RESERVE_DELAY_MS
    if (isDue && reserveBytes < targetBytes && freeBytes - (targetBytes - reserveBytes) >= fullBytes)
      await this.#reserve.resize(targetBytes)
  }
}

function resumeMarginOf({ space }: Measurement): number {
  return planSpace(space.totalBytes).resumeMarginBytes
}

function diskFull(found: Measurement): StorageError {
  const neededBytes = found.requiredBytes + resumeMarginOf(found)
  return storageError('diskFull', {
    message: `${formatMib(found.space.freeBytes)} MiB are free on the data directory's filesystem; writes need ${formatMib(neededBytes)} MiB free for the WAL, flushes and compaction`,
    hint: HINT,
  })
}

export function formatMib(bytes: number): string {
  return (bytes / MIB).toFixed(bytes < 10 * MIB ? 1 : 0)
}
