/**
 * The lease that makes one instance the writer of a backup location (docs/internals/design/handover.md).
 *
 * The holder renews the lease by reading the writer record, because a read costs a tenth of a write. A successor marks the record as
 * requested. It takes the lease once the holder has released it, or once the record has not changed for longer than a lease lasts.
 *
 * Failure model: each side measures a duration on its own clock, so the clocks need not agree. After a failed write the outcome is
 * unknown, and the next read of the record decides it.
 */
import { type StorageError, storageError, toStorageError } from '../../../base/errors/errors.ts'
import { type Clock, sleep, type Timer } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import type { ObjectStore } from '../../../env/object-store.ts'
import { type Random, randomHex } from '../../../env/random.ts'
import {
  isContended,
  readWriter,
  replaceWriter,
  WRITER_OBJECT,
  type WriterRecord,
} from '../format/writer-record.ts'

/** The lease lasts this long from the start of the request that renewed it. */
export const LEASE_MS = 6_000
/** A successor waits this long for a record that does not change. The excess over `LEASE_MS` allows for clocks with different rates. */
export const TAKEOVER_MS = 8_000
/** Google Cloud Storage sustains one write per second to an object, so a holder that writes at each renewal must not be faster. */
const RENEW_MS = 1_000
/** Renewals overlap, so that one hung request does not end the lease. */
const RENEWALS_AT_ONCE = 3
const WAIT_POLL_MS = 50
/** A handover that takes longer than `TAKEOVER_MS` is polled at this interval. */
const SLOW_WAIT_POLL_MS = 1_000
const WAIT_FAILURES_MAX = 5

export type LeaseWorld = {
  readonly store: ObjectStore
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
}

export type LeaseRequest = {
  readonly directory: string
  /** The history to record if the location has no record yet. */
  readonly history: string | null
  /** Whether the record says that a password is required. Null leaves that as it is. */
  readonly hasPassword: boolean | null
  /** Returns false if the caller no longer wants the lease on this record. */
  readonly isWanted: (record: WriterRecord | null) => boolean
}

type Known = { readonly record: WriterRecord; readonly version: string }
type Instant = { readonly monotonicMs: number; readonly wallMs: number }

export class WriterLease {
  /** The record that this lease replaced. */
  readonly previous: WriterRecord | null
  /** Called after each renewal, also after a failed one. */
  onRenewal: () => void = () => {}
  /** Called when the store has lost the record, and so perhaps other objects too. */
  onRecordLost: () => void = () => {}
  /** Called once, when the state becomes `ended`. */
  onEnded: () => void = () => {}
  readonly #world: LeaseWorld
  #known: Known
  #renewed: Instant | null
  /** When this process first found the record missing or corrupt. Null while the record is intact. */
  #lostMs: number | null = null
  #hasEnded = false
  #problem: StorageError | null = null
  #timer: Timer | null = null
  #renewals = 0
  /** Settles when the last operation that may change `#known` has ended. */
  #queue: Promise<unknown> = Promise.resolve()

  /** Waits for the lease. Resolves to null once `isWanted` returns false. */
  static async acquire(world: LeaseWorld, request: LeaseRequest): Promise<WriterLease | null> {
    const { store, clock, random, logger } = world
    const own = { holder: randomHex(random, 16), directory: request.directory, state: 'held' } as const
    const beganMs = clock.monotonicMs()
    let seen = { version: null as string | null, sinceMs: beganMs }
    let previous: WriterRecord | null = null
    for (let failures = 0; ;) {
      try {
        const started = now(clock)
        const { record, version } = await readWriter(store)
        // An earlier attempt with an unknown outcome has succeeded.
        if (record?.holder === own.holder)
          return new WriterLease(world, previous, { record, version: version as string }, null)
        if (!request.isWanted(record)) return null
        if (seen.version !== version) seen = { version, sinceMs: clock.monotonicMs() }
        const hasExpired = version !== null && started.monotonicMs - seen.sinceMs >= TAKEOVER_MS
        if (version === null || record?.state === 'released' || (hasExpired && record?.state !== 'held')) {
          previous = record
          const { epoch = 0, history = request.history, watermark = null } = record ?? {}
          const hadPassword = request.hasPassword ?? record?.hadPassword
          const taken = { epoch: epoch + 1, ...own, history, watermark, ...(hadPassword && { hadPassword }) }
          const known = { record: taken, version: await replaceWriter(world, version, taken) }
          if (hasExpired) logger.warning('the previous instance did not answer; its lease has expired')
          return new WriterLease(world, previous, known, started)
        }
        if (record?.state === 'held') {
          await replaceWriter(world, version, { ...record, state: 'requested' })
          logger.info('waiting for the previous instance to hand over', { epoch: record.epoch })
        }
        failures = 0
      } catch (error) {
        const mayRetry = isContended(error) || toStorageError(error).retryable
        if (!mayRetry || ++failures === WAIT_FAILURES_MAX) throw error
      }
      await sleep(clock, clock.monotonicMs() - beganMs < TAKEOVER_MS ? WAIT_POLL_MS : SLOW_WAIT_POLL_MS)
    }
  }

  private constructor(
    world: LeaseWorld,
    previous: WriterRecord | null,
    known: Known,
    renewed: Instant | null,
  ) {
    this.#world = world
    this.previous = previous
    this.#known = known
    this.#renewed = renewed
    this.#schedule()
  }

  /** The record as this process last held it. */
  get record(): WriterRecord {
    return this.#known.record
  }

  /** `ended` is final: another process holds the lease, or this one has given it up without a release. */
  get state(): WriterRecord['state'] | 'ended' {
    return this.#hasEnded ? 'ended' : this.#known.record.state
  }

  /**
   * Whether no successor can have begun. It checks both clocks, because the monotonic one may stop while the host is suspended. A jump
   * of the wall clock interrupts the lease only until the next renewal.
   */
  get isCurrent(): boolean {
    const { clock } = this.#world
    const renewed = this.#renewed
    if (renewed === null || !this.isHeld) return false
    return clock.monotonicMs() - renewed.monotonicMs < LEASE_MS && clock.wallMs() - renewed.wallMs < LEASE_MS
  }

  /** Whether this process held the lease when it last read the record. */
  get isHeld(): boolean {
    return this.state === 'held' || this.state === 'requested'
  }

  /** Why the last renewal failed, or null. */
  get problem(): StorageError | null {
    return this.#problem
  }

  /** Reads the record, and rejects unless it still names this process. Unlike `isCurrent`, it depends on no clock. */
  async confirm(): Promise<void> {
    if (this.isHeld) await this.#read()
    if (!this.isHeld) throw this.supersededError()
  }

  /** Changes the record. Rejects if another process has taken the lease. */
  update(change: Partial<Pick<WriterRecord, 'state' | 'history' | 'watermark'>>): Promise<void> {
    return this.#enqueue(async () => {
      // Only a request for the lease, or an earlier write with an unknown outcome, makes the first attempt fail.
      for (let isRetry = false; ; isRetry = true) {
        if (this.#hasEnded) throw this.supersededError()
        if (change.state === 'released') this.#renewed = null
        // A successor's request stands until the lease is released.
        if (change.state === 'held' && this.state !== 'released') return
        try {
          return await this.#write(this.#known.version, { ...this.record, ...change })
        } catch (error) {
          if (isRetry || !isContended(error)) throw error
          await this.#reload()
        }
      }
    })
  }

  /** Stops renewing. Unless the lease was released, a successor waits for it to expire. */
  end(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#timer?.cancel()
    this.onEnded()
  }

  supersededError(): StorageError {
    const { location } = this.#world.store
    return storageError('instanceReplaced', {
      message: `another instance has taken over as the writer of ${location}`,
      context: { location },
    })
  }

  #schedule(): void {
    this.#timer = this.#world.clock.setTimer(RENEW_MS, () => {
      this.#schedule()
      if (this.#renewals < (this.state === 'requested' ? 1 : RENEWALS_AT_ONCE)) void this.#renew()
    })
  }

  async #renew(): Promise<void> {
    this.#renewals += 1
    try {
      // Once a successor waits, only a write renews the lease: the new version restarts the successor's wait.
      await (this.state === 'requested' ? this.update({}) : this.#read())
      this.#problem = null
    } catch (error) {
      this.#problem = toStorageError(error)
    }
    this.#renewals -= 1
    this.onRenewal()
  }

  async #read(): Promise<void> {
    const started = now(this.#world.clock)
    const found = await this.#world.store.head(WRITER_OBJECT)
    if (found?.version !== this.#known.version) await this.#enqueue(() => this.#reload())
    else if (this.state === 'held') this.#extend(started)
  }

  async #reload(): Promise<void> {
    if (this.#hasEnded) return
    const { record, version } = await readWriter(this.#world.store)
    const nowMs = this.#world.clock.monotonicMs()
    this.#lostMs = record === null ? (this.#lostMs ?? nowMs) : null
    if (this.#lostMs !== null) {
      // Once the lease has lapsed, the lost record may have named a successor, which gets the time to write it again.
      if (!this.isCurrent && nowMs - this.#lostMs < LEASE_MS)
        throw storageError('writesPaused', { message: 'the writer record is missing or corrupt' })
      await this.#write(version, this.record)
      this.#lostMs = null
      this.#world.logger.error('the writer record was missing or corrupt, and has been written again')
      this.onRecordLost()
    } else if (record?.holder === this.record.holder) this.#known = { record, version: version as string }
    else this.end()
  }

  async #write(version: string | null, record: WriterRecord): Promise<void> {
    const started = now(this.#world.clock)
    this.#known = { record, version: await replaceWriter(this.#world, version, record) }
    if (record.state !== 'released') this.#extend(started)
  }

  #extend(started: Instant): void {
    if (started.monotonicMs >= (this.#renewed?.monotonicMs ?? 0)) this.#renewed = started
  }

  #enqueue(operation: () => Promise<void>): Promise<void> {
    const running = this.#queue.then(operation)
    // The caller gets the failure.
    this.#queue = Promise.allSettled([running])
    return running
  }
}

function now(clock: Clock): Instant {
  return { monotonicMs: clock.monotonicMs(), wallMs: clock.wallMs() }
}

/** The result of a takeover. The caller starts the node with it, and ends the lease if that fails. */
export type Takeover = {
  readonly lease: WriterLease
  /** Whether the archive already restores the state in the data directory. Otherwise the node stores that state before it serves. */
  readonly isStored: boolean
  /** Whether an earlier instance may have generated IDs that the state does not know. */
  readonly mayHaveLostIds: boolean
}
