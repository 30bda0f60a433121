/**
 * Keeps the standing proof of the scheduled backups while this node leads the control group (docs/internals/design/backups.md).
 *
 * It reads every object of the newest backup, and the archive after it, again before `backup-keep` has passed since its last reading.
 * It also watches the proof record for damage that others have found, and asks for a backup if the newest one is damaged.
 *
 * Failure model: it takes no lease and deletes nothing. After a store error it reports the problem and tries again later, while the age
 * of the proof keeps growing. It records its progress every minute, so another leader continues where this one stopped.
 */
import { toStorageError } from '../../../base/errors/errors.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import type { ObjectStore } from '../../../env/object-store.ts'
import { manifestObject } from '../format/backup-objects.ts'
import type { ManifestCache } from '../format/manifest-cache.ts'
import {
  type Findings,
  PROOF_OBJECT,
  type ProofRecord,
  readProof,
  recordFindings,
} from '../format/proof-record.ts'
import type { StoredBackup } from '../format/retention-rules.ts'
import type { RunSource } from '../objects/run-reader.ts'
import { findLoss } from '../restore/newest-state.ts'
import { type Assessment, assessHistory } from './assess-backup-history.ts'
import type { BackupOptions, BackupWorld } from './backup-options.ts'
import type { ProofStatus } from './backup-status.ts'
import { readDueObjects } from './read-due-objects.ts'

/**
 * An object is due once this share of `backup-keep` has passed since it was read. The rest of the period is the time for reading it.
 * Above a half, the default period needs only one reading between two weekly full backups.
 */
const DUE_SHARE = 0.6
/** The prover assesses the store at least this often, and at least once in this share of `backup-keep`. */
const ASSESS_MS_MAX = 10 * 60_000
const ASSESS_SHARE = 0.1
/** How often it checks in between whether another process has changed the proof record, and whether the newest manifest exists. */
const WATCH_MS = 60_000
/** The store's client retries for a minute, so the prover reports a store that has left a check unanswered for this long. */
const SILENCE_MS_MAX = 15_000
const SLICE_MS = 60_000
const RECENT_DAMAGE_MS = 86_400_000

export type ProverParts = {
  readonly clock: Clock
  readonly logger: Logger
  readonly world: BackupWorld
  readonly options: BackupOptions
  readonly manifests: ManifestCache
  /** Null until this node has claimed the history. */
  readonly historyId: () => string | null
  /** Also looks for backups that the store has lost. */
  readonly listBackups: (store: ObjectStore) => Promise<readonly StoredBackup[]>
  /** Returns a function that yields to the event loop. */
  readonly pacer: () => () => Promise<void>
  /** Called once for each newest backup that turns out damaged, or disappears. */
  readonly onBackupLost: () => void
}

export class Prover {
  readonly #parts: ProverParts
  #store: ObjectStore | null = null
  #assessment: Assessment | null = null
  /** The version of the proof record at the last assessment; null if there was no record. */
  #version: string | null = null
  #dueMs = Number.NEGATIVE_INFINITY
  #watchDueMs = Number.NEGATIVE_INFINITY
  /** Findings that the store has not accepted yet. Nothing is read meanwhile, or each retry would download the same objects. */
  #unrecorded: Findings | null = null
  #problem: string | null = null
  /** When the pending check of the store began. */
  #askedMs: number | null = null
  #running: Promise<void> | null = null
  #isActive = false

  constructor(parts: ProverParts) {
    this.#parts = parts
  }

  /** The name of the newest backup if it is damaged, or null. */
  get damagedBackup(): string | null {
    return this.#assessment?.isDamaged === true ? this.#assessment.newest.name : null
  }

  /** Undefined unless this node keeps the proof, and the history has a backup. */
  status(): ProofStatus | undefined {
    if (this.#assessment === null || !this.#isActive) return undefined
    const { clock, options } = this.#parts
    const { newest, provenMs, isDamaged, damagedBackups, damage } = this.#assessment
    const nowMs = clock.wallMs()
    const ageMs = Math.max(0, nowMs - (provenMs || newest.fullMs))
    const isSilent = this.#askedMs !== null && clock.monotonicMs() - this.#askedMs > SILENCE_MS_MAX
    return {
      backup: newest.name,
      provenMs: provenMs || null,
      ageMs,
      isOverdue: options.verifies !== 'none' && ageMs > options.keepMs,
      isDamaged,
      damagedBackups,
      damage,
      hasRecentDamage: damage !== null && nowMs - damage.foundMs < RECENT_DAMAGE_MS,
      problem: this.#problem ?? (isSilent ? 'the store does not respond' : null),
    }
  }

  /** Call regularly on the control leader. */
  poll(): void {
    this.#isActive = true
    this.#running ??= this.#work().finally(() => {
      this.#running = null
    })
  }

  /** Makes the next poll assess the store again. */
  invalidate(): void {
    this.#dueMs = Number.NEGATIVE_INFINITY
  }

  /** Cancels the work. A later `poll` resumes it. */
  async pause(): Promise<void> {
    const store = this.#store
    this.#isActive = false
    this.#store = null
    await store?.close()
    await this.#running
    this.#assessment = null
    this.#unrecorded = null
    this.#problem = null
    this.invalidate()
  }

  async #work(): Promise<void> {
    const { clock, logger, world, options, historyId } = this.#parts
    const id = historyId()
    const nextMs = this.#problem === null ? Math.min(this.#dueMs, this.#watchDueMs) : this.#dueMs
    if (id === null || clock.monotonicMs() < nextMs) return
    this.#watchDueMs = clock.monotonicMs() + WATCH_MS
    let isReading = false
    try {
      const store = this.#store ?? (await world.stores.open(options.to as string))
      if (!this.#isActive) return await store.close()
      this.#store = store
      const source = { store, codec: { compression: world.compression, key: options.key } }
      this.#askedMs = clock.monotonicMs()
      const isOutdated = await this.#isOutdated(store).finally(() => {
        this.#askedMs = null
      })
      if (!isOutdated) return
      this.#postpone()
      const record = await this.#assess(source, id)
      isReading = true
      this.#unrecorded ??= await this.#read(source, record)
      if (this.#unrecorded !== null) {
        await recordFindings(store, this.#unrecorded, this.#parts.manifests)
        this.#unrecorded = null
        await this.#assess(source, id)
        // More objects may be due.
        this.invalidate()
      }
      this.#problem = null
    } catch (thrown) {
      if (!this.#isActive) return
      const error = toStorageError(thrown)
      if (this.#problem === null) logger.warning('checking the stored backups failed; retrying', { error })
      this.#problem = error.message
      this.#postpone()
      // A retry that downloads no objects is cheap, and ends the report soon after the store is back.
      if (!isReading) this.#dueMs = Math.min(this.#dueMs, clock.monotonicMs() + WATCH_MS)
    }
  }

  #postpone(): void {
    const { clock, options } = this.#parts
    this.#dueMs = clock.monotonicMs() + Math.min(ASSESS_MS_MAX, options.keepMs * ASSESS_SHARE)
  }

  async #isOutdated(store: ObjectStore): Promise<boolean> {
    const previous = this.#version
    this.#version = (await store.head(PROOF_OBJECT))?.version ?? null
    if (this.#version !== previous || this.#parts.clock.monotonicMs() >= this.#dueMs) return true
    return (
      this.#assessment !== null && (await store.head(manifestObject(this.#assessment.newest.name))) === null
    )
  }

  /** Updates the status, and returns the proof record on which it rests. */
  async #assess(source: RunSource, id: string): Promise<ProofRecord> {
    const { clock, manifests } = this.#parts
    if (this.#assessment !== null) manifests.forget(this.#assessment.newest.name)
    // Take the writer record first, because it may later name a backup that is newer than the listing.
    const writer = this.#parts.options.takeover?.lease.record
    const record = await readProof(source.store)
    const backups = await this.#parts.listBackups(source.store)
    const assessment = await assessHistory(source, { backups, record }, id, clock.wallMs())
    const loss = writer?.watermark ? await findLoss(source, { record: writer, backups }) : null
    const known = assessment ?? this.#assessment
    if (loss === null || known === null) this.#report(assessment)
    else {
      const damage = {
        object: loss.context['object'] as string,
        message: loss.message,
        foundMs: clock.wallMs(),
      }
      this.#report({ ...known, isDamaged: true, damage })
    }
    return record
  }

  /** Reads due objects for one slice of time. Returns null if there is nothing to record. */
  async #read(source: RunSource, record: ProofRecord): Promise<Findings | null> {
    const { clock, options, pacer } = this.#parts
    const assessment = this.#assessment
    if (assessment === null) return null
    if (assessment.unrecorded.length > 0) return { damage: assessment.unrecorded }
    if (assessment.isDamaged || options.verifies === 'none') return null
    const dueBeforeMs = clock.wallMs() - options.keepMs * DUE_SHARE
    return readDueObjects(source, assessment, record, {
      clock,
      dueBeforeMs,
      sliceMs: SLICE_MS,
      yieldLoop: pacer(),
    })
  }

  #report(assessment: Assessment | null): void {
    const [before, damaged] = [this.#assessment?.newest, this.damagedBackup]
    this.#assessment = assessment
    if (this.damagedBackup !== null && this.damagedBackup !== damaged) {
      const fields = { backup: this.damagedBackup, reason: assessment?.damage?.message }
      this.#parts.logger.error('the newest backup is damaged; starting another', fields)
      this.#parts.onBackupLost()
    } else if (before !== undefined && (assessment?.newest.madeMs ?? 0) < before.madeMs)
      this.#parts.onBackupLost()
  }
}
