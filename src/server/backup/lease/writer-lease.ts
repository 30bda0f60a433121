/**
 * The lease that makes one instance the writer of a backup location (docs/internals/design/handover.md#the-lease).
 *
 * The holder renews the lease by reading the writer record, because a read costs a tenth of a write. Another instance can change the record in
 * two ways: a starting one *requests* the lease, and a replaced one *probes* whether the holder is alive. From then on only a write renews the
 * lease, so the other instance may take it once the record has not changed for longer than a lease lasts.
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
  type FoundWriter,
  isContended,
  mayHaveLostWrites,
  readWriter,
  replaceWriter,
  WRITER_OBJECT,
  type WriterRecord,
} from '../format/writer-record.ts'

/** The lease lasts this long from the start of the request that renewed it. */
export const LEASE_MS = 6_000
/** Another instance waits this long for a record that does not change. The excess over `LEASE_MS` allows for clocks with different rates. */
export const TAKEOVER_MS = 8_000
/** A replaced instance probes the holder once the record has not changed for this long. */
export const PROBE_MS = 3_000
/** A replaced instance leaves a released lease for this long to the instance that may have requested it. */
const RELEASED_MS = 2_000
/** Google Cloud Storage sustains one write per second to an object, so a holder that writes at each renewal must not be faster. */
const RENEW_MS = 1_000
/** Renewals overlap, so that one hung request does not end the lease. */
const RENEWALS_AT_ONCE = 3
const REQUEST_POLL_MS = 50
/** A replaced instance polls at this interval, and so does a request after `2 * TAKEOVER_MS`. */
const SLOW_POLL_MS = 1_000
const PROBE_POLL_MS = 250
const WAIT_FAILURES_MAX = 5

export type LeaseWorld = {
  readonly store: ObjectStore
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
}

export type LeaseRequest = {
  /** A start makes a live holder hand over. A standby waits until that holder has stopped or died, and a restart gives up. */
  readonly role: 'start' | 'standby' | 'restart'
  /** The history to record if the location has no record yet. */
  readonly history: string | null
  /** Whether the record says that a password is required. Null leaves that as it is. */
  readonly hasPassword: boolean | null
  /** Whether the caller will serve a state that may lack acknowledged writes. See `WriterRecord.mustSkipIds`. */
  readonly losesWrites?: boolean
  /** Returns false if the caller no longer wants the lease on this record. */
  readonly isWanted: (record: WriterRecord | null) => boolean
  /** Runs between two reads of the record. */
  readonly whileWaiting?: () => Promise<unknown>
}

type Known = { readonly record: WriterRecord; readonly version: string }
type Instant = { readonly monotonicMs: number; readonly wallMs: number }

export class WriterLease {
  /** The record that this process replaced when it last took the lease. */
  previous: WriterRecord | null = null
  /** Called when `state` may have changed. */
  onChange: () => void = () => {}
  /** Called when the store has lost the record, and so perhaps other objects too. */
  onRecordLost: () => void = () => {}
  readonly #world: LeaseWorld
  /** The token in the marker of this process' data directory. */
  readonly #directory: string
  /** Null while this process does not hold the lease. */
  #known: Known | null = null
  #renewed: Instant | null = null
  /** When `lapsedMs` first found that the lease had lapsed. */
  #lapsedSinceMs: number | null = null
  /** When this process first found the record missing or corrupt. Null while the record is intact. */
  #lostMs: number | null = null
  #isClosed = false
  #problem: StorageError | null = null
  #timer: Timer | null = null
  #renewals = 0
  /** Settles when the last operation that may change `#known` has ended. */
  #queue: Promise<unknown> = Promise.resolve()

  constructor(world: LeaseWorld, directory: string) {
    this.#world = world
    this.#directory = directory
  }

  /** Waits for the lease. Resolves to false once `isWanted` returns false, or a restart finds a live holder. */
  async acquire(request: LeaseRequest): Promise<boolean> {
    const { store, clock, random } = this.#world
    const holder = randomHex(random, 16)
    const beganMs = clock.monotonicMs()
    let seen: (FoundWriter & { readonly sinceMs: number }) | undefined
    for (let failures = 0; ;) {
      try {
        const started = now(clock)
        const found = await readWriter(store, seen)
        if (this.#isClosed) throw storageError('cancelled', { message: 'the node is stopping' })
        // An earlier attempt with an unknown outcome has succeeded.
        if (found.record?.holder === holder) return this.#hold(found as Known, null)
        if (!request.isWanted(found.record)) return false
        if (request.role === 'restart' && hasLiveHolder(found.record)) return false
        if (seen?.version !== found.version) seen = { ...found, sinceMs: clock.monotonicMs() }
        const unchangedMs = started.monotonicMs - seen.sinceMs
        if (isFree(found, unchangedMs, request))
          return this.#hold(await this.#take(found, holder, request), started)
        await this.#approachHolder(found, unchangedMs, request)
        await request.whileWaiting?.()
        failures = 0
      } catch (error) {
        const mayRetry = !this.#isClosed && (isContended(error) || toStorageError(error).retryable)
        if (!mayRetry || ++failures === WAIT_FAILURES_MAX) throw error
      }
      const isPrompt = request.role === 'start' && clock.monotonicMs() - beganMs < 2 * TAKEOVER_MS
      await sleep(clock, isPrompt ? REQUEST_POLL_MS : SLOW_POLL_MS)
    }
  }

  /** The record as this process last read it. Throws unless it holds the lease. */
  get record(): WriterRecord {
    if (this.#known === null) throw this.supersededError()
    return this.#known.record
  }

  /** Whether this process held the lease when it last read the record. */
  get isHeld(): boolean {
    return this.#known !== null
  }

  /** Whether the store has lost the record, and this process has not written it again. */
  get isRecordLost(): boolean {
    return this.#lostMs !== null
  }

  /** Whether a starting instance waits for this process to hand over. */
  get isRequested(): boolean {
    return this.#known?.record.state === 'requested'
  }

  /**
   * Whether no successor can have begun. It checks both clocks, because the monotonic one may stop while the host is suspended. A jump
   * of the wall clock interrupts the lease only until the next renewal.
   */
  get isCurrent(): boolean {
    const { clock } = this.#world
    const renewed = this.#renewed
    if (renewed === null) return false
    return clock.monotonicMs() - renewed.monotonicMs < LEASE_MS && clock.wallMs() - renewed.wallMs < LEASE_MS
  }

  /** How long this process has known that the lease is not current. Time in which it was frozen before that does not count. */
  get lapsedMs(): number {
    const nowMs = this.#world.clock.monotonicMs()
    this.#lapsedSinceMs = this.isCurrent ? null : (this.#lapsedSinceMs ?? nowMs)
    return nowMs - (this.#lapsedSinceMs ?? nowMs)
  }

  /** Why the last renewal failed, or null. */
  get problem(): StorageError | null {
    return this.#problem
  }

  /** Reads the record, and rejects unless it still names this process. Unlike `isCurrent`, it depends on no clock. */
  async confirm(): Promise<void> {
    const holder = this.record.holder
    await this.#read()
    if (this.record.holder !== holder) throw this.supersededError()
  }

  /** Starts a renewal for a call that waits. After a failed renewal it leaves the next one to the timer. */
  renewNow(): void {
    if (this.isHeld && this.#renewals === 0 && this.#problem === null) void this.#renew()
  }

  /** Changes the record, and thereby answers a probe. Rejects if another process has taken the lease. */
  update(
    change: Partial<Pick<WriterRecord, 'state' | 'history' | 'watermark' | 'mustSkipIds'>>,
  ): Promise<void> {
    return this.#enqueue(async () => {
      // Only a request, a probe or an earlier write with an unknown outcome makes the first attempt fail.
      for (let isRetry = false; ; isRetry = true) {
        try {
          return await this.#write(this.#known?.version ?? null, { ...this.record, ...change })
        } catch (error) {
          if (isRetry || !isContended(error)) throw error
          await this.#reload()
        }
      }
    })
  }

  /** Lets another instance take the lease at once. Call it only once this process answers no more reads. If it fails, the lease expires. */
  async release(watermark: WriterRecord['watermark']): Promise<void> {
    try {
      await this.update({ state: 'released', watermark })
    } finally {
      this.#drop()
    }
  }

  /** Stops renewing and acquiring. Unless the lease was released, a successor waits for it to expire. */
  close(): void {
    this.#isClosed = true
    this.#drop()
  }

  supersededError(detail: string | null = null): StorageError {
    return replacedError(this.#world.store, detail)
  }

  async #approachHolder(
    { record, version }: FoundWriter,
    unchangedMs: number,
    request: LeaseRequest,
  ): Promise<void> {
    if (record?.state !== 'held') return
    if (request.role === 'start') {
      await replaceWriter(this.#world, version, { ...record, state: 'requested' })
      this.#world.logger.info('waiting for the previous instance to hand over', { epoch: record.epoch })
    } else if (record.probe === 'answered' && unchangedMs >= PROBE_MS)
      await replaceWriter(this.#world, version, { ...record, probe: 'asked' })
  }

  async #take({ record, version }: FoundWriter, holder: string, request: LeaseRequest): Promise<Known> {
    const { epoch = 0, history = request.history, watermark = null } = record ?? {}
    const hadPassword = request.hasPassword ?? record?.hadPassword
    const own = { holder, directory: this.#directory, state: 'held', probe: 'answered' } as const
    const mustSkipIds = request.losesWrites === true || mayHaveLostWrites(record)
    const flags = { ...(hadPassword && { hadPassword }), ...(mustSkipIds && { mustSkipIds }) }
    const taken = { epoch: epoch + 1, ...own, history, watermark, ...flags }
    this.previous = record
    const known = { record: taken, version: await replaceWriter(this.#world, version, taken) }
    if (version !== null && record?.state !== 'released')
      this.#world.logger.warning('the previous instance did not answer; its lease has expired')
    return known
  }

  #hold(known: Known, renewed: Instant | null): true {
    if (this.#isClosed) throw storageError('cancelled', { message: 'the node is stopping' })
    this.#known = known
    this.#renewed = renewed
    this.#lostMs = null
    this.#lapsedSinceMs = null
    this.#problem = null
    this.#schedule()
    return true
  }

  #drop(): void {
    this.#known = null
    this.#renewed = null
    this.#timer?.cancel()
    this.onChange()
  }

  #schedule(): void {
    this.#timer = this.#world.clock.setTimer(RENEW_MS, () => {
      this.#schedule()
      if (this.#renewals < (this.#mustWrite ? 1 : RENEWALS_AT_ONCE)) void this.#renew()
    })
  }

  /** Another instance is timing the record. Only a write renews the lease then, because the new version restarts that instance's wait. */
  get #mustWrite(): boolean {
    return this.#known !== null && isTimed(this.#known.record)
  }

  async #renew(): Promise<void> {
    this.#renewals += 1
    try {
      if (this.#mustWrite) await this.update({})
      else {
        await this.#read()
        if (this.#known?.record.probe === 'asked' && !this.isRequested) await this.update({})
      }
      this.#problem = null
    } catch (error) {
      this.#problem = toStorageError(error)
    }
    this.#renewals -= 1
  }

  async #read(): Promise<void> {
    const started = now(this.#world.clock)
    const found = await this.#world.store.head(WRITER_OBJECT)
    if (this.#known === null) return
    if (found?.version !== this.#known.version) await this.#enqueue(() => this.#reload())
    else if (!this.#mustWrite) this.#extend(started)
  }

  async #reload(): Promise<void> {
    const known = this.#known
    if (known === null) return
    const { record, version } = await readWriter(this.#world.store)
    if (this.#known !== known) return
    const nowMs = this.#world.clock.monotonicMs()
    this.#lostMs = record === null ? (this.#lostMs ?? nowMs) : null
    if (this.#lostMs !== null) {
      // Once the lease has lapsed, the lost record may have named a successor, which gets the time to write it again.
      if (!this.isCurrent && nowMs - this.#lostMs < LEASE_MS)
        throw storageError('writesPaused', { message: 'the writer record is missing or corrupt' })
      await this.#write(version, known.record)
      this.#lostMs = null
      this.#world.logger.error('the writer record was missing or corrupt, and has been written again')
      this.onRecordLost()
    } else if (record?.holder === known.record.holder && record.state !== 'released') {
      this.#known = { record, version: version as string }
      this.onChange()
    } else this.#drop()
  }

  async #write(previous: string | null, changed: WriterRecord): Promise<void> {
    const [started, known] = [now(this.#world.clock), this.#known]
    const record = { ...changed, probe: 'answered' } as const
    const version = await replaceWriter(this.#world, previous, record)
    if (this.#known !== known) return
    if (record.state === 'released') return this.#drop()
    this.#known = { record, version }
    this.#extend(started)
  }

  #extend(started: Instant): void {
    if (started.monotonicMs >= (this.#renewed?.monotonicMs ?? 0)) this.#renewed = started
    if (this.isCurrent) this.#lapsedSinceMs = null
  }

  #enqueue(operation: () => Promise<void>): Promise<void> {
    const running = this.#queue.then(operation)
    // The caller gets the failure.
    this.#queue = Promise.allSettled([running])
    return running
  }
}

export function replacedError({ location }: ObjectStore, detail: string | null = null): StorageError {
  return storageError('instanceReplaced', {
    message: `another instance has taken over as the writer of ${location}${detail === null ? '' : `; ${detail}`}`,
    context: { location },
  })
}

/** Whether the record shows a holder that owes no answer. That includes one of release 0.12, which answers no probe. */
function hasLiveHolder(record: WriterRecord | null): boolean {
  return record !== null && !isTimed(record)
}

/** Probes the holder without asking for the lease. Returns false if there is none, or if it has not answered within two renewals. */
export async function doesHolderAnswer(world: LeaseWorld): Promise<boolean> {
  const { store, clock } = world
  const { record, version } = await readWriter(store)
  if (record === null || record.state === 'released') return false
  if (record.state === 'held' && record.probe === 'answered')
    await replaceWriter(world, version, { ...record, probe: 'asked' }).catch((error: unknown) => {
      // The reads below show who has changed the record instead.
      if (!isContended(error)) throw error
    })
  for (let waitedMs = 0; waitedMs <= 2 * RENEW_MS; waitedMs += PROBE_POLL_MS) {
    await sleep(clock, PROBE_POLL_MS)
    if (hasLiveHolder((await readWriter(store)).record)) return true
  }
  return false
}

function isTimed({ state, probe }: WriterRecord): boolean {
  return state !== 'held' || probe === 'asked'
}

/** Whether the caller may take the lease. `unchangedMs`: how long the caller has seen this version of the record. */
function isFree({ record, version }: FoundWriter, unchangedMs: number, { role }: LeaseRequest): boolean {
  if (version === null && role === 'start') return true
  if (record?.state === 'released') return role === 'start' || unchangedMs >= RELEASED_MS
  return unchangedMs >= TAKEOVER_MS && (record === null || isTimed(record))
}

function now(clock: Clock): Instant {
  return { monotonicMs: clock.monotonicMs(), wallMs: clock.wallMs() }
}
