/**
 * Backs up this cluster, one backup at a time: on demand, and on a schedule while this node leads the control group.
 * Failures appear in the status and the log, and a scheduled backup is retried. The schedule also runs the prover.
 *
 * It blocks the event loop for a few milliseconds at a time.
 */

import assert from 'node:assert/strict'
import { Cancellation, type CancelSignal } from '../../../base/cancellation.ts'
import { redactText } from '../../../base/display/redaction.ts'
import { errorNameOfCode } from '../../../base/errors/error-catalogue.ts'
import { type StorageError, storageError, toStorageError } from '../../../base/errors/errors.ts'
import type { GroupId } from '../../../base/ids.ts'
import { HOLDFAST_VERSION } from '../../../base/version.ts'
import { type Clock, sleep, type Timer } from '../../../env/clock.ts'
import type { Disk } from '../../../env/disk.ts'
import { closing } from '../../../env/disposal.ts'
import type { Logger } from '../../../env/logger.ts'
import type { ObjectStore } from '../../../env/object-store.ts'
import type { Random } from '../../../env/random.ts'
import type { Catalog } from '../../../state/cluster/catalog.ts'
import { type Cuts, NO_CUT } from '../../routing/cut/cut-coordinator.ts'
import type { Machines } from '../../routing/machines.ts'
import { asOfSequence, type IndexOffer } from '../../tables/index-copies/index-offer.ts'
import type { ArchiveStatus } from '../archive/archive-status.ts'
import { type BackupOutcome, createBackup } from '../create/create-backup.ts'
import { uploadIndexes } from '../create/stored-indexes.ts'
import { listBackupNames, listBackups } from '../format/backup-objects.ts'
import { newestBackup } from '../format/backup-order.ts'
import type { ManifestCache } from '../format/manifest-cache.ts'
import { longestKeepMs, manifestsOf, type StoredBackup } from '../format/retention-rules.ts'
import { headsOf, readFamily } from '../format/succession.ts'
import { type FrozenGroups, freezeGroups } from '../freeze/frozen-groups.ts'
import type { FrozenReplica } from '../freeze/frozen-replica.ts'
import type { RunSource } from '../objects/run-reader.ts'
import { hasFailedCut } from '../restore/require-cut.ts'
import { expireArchive, expireStagedRestores } from '../retention/expire-archive.ts'
import { expirePredecessors } from '../retention/expire-predecessors.ts'
import type { HistoryOwner } from './backup-history-owner.ts'
import type { BackupOptions, BackupWorld } from './backup-options.ts'
import type { BackupStatus, FailedBackup, FinishedBackup, RunningBackup } from './backup-status.ts'
import { LossDetector } from './loss-detector.ts'
import { Prover } from './prover.ts'

/** How long a backup works between pauses. Pages come from another thread, so the event loop also runs between pages. */
const WORK_MS = 3
const PAUSE_MS = 1
/** How often a node checks whether a scheduled backup is due. */
const SCHEDULE_POLL_MS = 10_000
/** A short `backup-keep` makes the polls more frequent, so that the prover keeps up with it. */
const POLL_KEEP_SHARE = 0.1
const POLL_MS_MIN = 500
/** How often a node checks whether it has become the control leader, which must report a recorded loss without delay. */
const LEADER_POLL_MS = 500
/** How often the node lists the backups while none is due. */
const WATCH_MS = 60_000
/** The retry delay after a scheduled backup that has failed, or after any backup that has no consistent cut. */
const RETRY_MS = 5 * 60_000
/** The default interval is at least this multiple of a backup's duration, so that backups run at most a third of the time. */
const INTERVAL_DURATIONS_MIN = 3
/** How long a cancellation waits for a running backup to record it in the store. */
const STOP_MS = 500

export type BackupServiceOptions = {
  readonly clock: Clock
  readonly random: Random
  readonly disk: Disk
  readonly logger: Logger
  readonly world: BackupWorld
  readonly options: BackupOptions
  readonly history: HistoryOwner
  readonly manifests: ManifestCache
  readonly machines: Machines
  readonly nodeId: string
  readonly directoryId: string
  /** Only the control group's leader runs scheduled backups. */
  readonly isLeader: () => boolean
  readonly freeze: (group: GroupId, signal: CancelSignal) => Promise<FrozenReplica>
  readonly cuts: Cuts
  readonly catalog: () => Catalog | null
  readonly clusterVersion: () => number
  readonly publishedRestores: () => number
  /** The index files that a backup includes. */
  readonly indexOffers: () => Promise<readonly IndexOffer[]>
  readonly archiveStatus: () => ArchiveStatus | undefined
}

export class BackupService {
  readonly #parts: BackupServiceOptions
  readonly #prover: Prover
  readonly #losses: LossDetector
  #running: RunningBackup | null = null
  #last: FinishedBackup | null = null
  #failure: FailedBackup | null = null
  /** Whether the failure is that of a scheduled backup. If so, it is cleared once another node takes over the schedule. */
  #isScheduledFailure = false
  #attempts = 0
  /** The durations of the last two backups to the scheduled destination. The shorter counts, so one full backup delays nothing. */
  #durationsMs: readonly [number, number] = [0, 0]
  #timer: Timer | null = null
  #leaderTimer: Timer | null = null
  #dueMs = 0
  #watchDueMs = 0
  /** The stored backups at the last check of the schedule. */
  #knownNames: ReadonlySet<string> = new Set()
  #rivals: readonly string[] = []
  #store: ObjectStore | null = null
  #ended: Promise<void> = Promise.resolve()
  readonly #stopped = new Cancellation()
  /** Cancels the running backup. */
  #cancellation = new Cancellation()

  constructor(parts: BackupServiceOptions) {
    this.#parts = parts
    this.#losses = new LossDetector(parts)
    this.#prover = new Prover({
      ...parts,
      listBackups: (store) => this.#losses.check(store),
      historyId: () => this.history.latest?.id ?? null,
      pacer: () => this.#pacer(this.#stopped),
      onBackupLost: () => {
        this.#dueMs = 0
      },
    })
  }

  get manifests(): ManifestCache {
    return this.#parts.manifests
  }

  get history(): HistoryOwner {
    return this.#parts.history
  }

  status(): BackupStatus {
    const { to, intervalMs } = this.#parts.options
    const durationMs = this.#parts.isLeader() ? Math.min(...this.#durationsMs) : 0
    const pace = durationMs > 0 && { durationMs, effectiveIntervalMs: this.#intervalMs }
    const schedule = to === null ? null : { location: withoutParameters(to), intervalMs, ...pace }
    const archive = this.#parts.archiveStatus()
    const history = this.history.latest
    const proof = this.#parts.isLeader() ? this.#prover.status() : undefined
    const runsSchedule = to !== null && this.#parts.isLeader()
    const { loss, newestBackup: lastKnownBackup } = this.#losses
    return {
      running: this.#running,
      last: this.#last,
      failure: this.#failure,
      schedule,
      ...(history?.parent && { history }),
      ...(this.#rivals.length > 0 && this.#parts.isLeader() && { rivalHistories: this.#rivals }),
      ...(proof && { proof }),
      ...(runsSchedule && { runsSchedule, ...(loss && { loss }) }),
      ...(lastKnownBackup && { lastKnownBackup }),
      ...(archive && { archive }),
    }
  }

  get #intervalMs(): number {
    const { intervalMs, isAdaptive = false } = this.#parts.options
    return Math.max(intervalMs, isAdaptive ? INTERVAL_DURATIONS_MIN * Math.min(...this.#durationsMs) : 0)
  }

  /** Starts the schedule. */
  start(): void {
    if (this.#parts.options.to === null || this.#stopped.aborted) return
    this.#pollSchedule()
    this.#pollLeadership(false)
  }

  /** `hasLoaded`: this node has read the inventory since it became the leader. */
  #pollLeadership(hasLoaded: boolean): void {
    const { clock, isLeader, catalog } = this.#parts
    const leads = isLeader() && catalog() !== null
    if (leads && !hasLoaded) void this.#losses.load()
    this.#leaderTimer = clock.setTimer(LEADER_POLL_MS, () => this.#pollLeadership(leads))
  }

  #pollSchedule(): void {
    if (this.#stopped.aborted) return
    const { intervalMs, keepMs } = this.#parts.options
    const pollMs = Math.min(SCHEDULE_POLL_MS, intervalMs, Math.max(POLL_MS_MIN, keepMs * POLL_KEEP_SHARE))
    this.#timer = this.#parts.clock.setTimer(pollMs, () => {
      this.#keepProof()
      this.#runIfDue()
      this.#pollSchedule()
    })
  }

  /**
   * Starts a backup and returns its attempt number; `status` reports its progress. A null `url` means the scheduled
   * destination. Throws if a backup is already running.
   */
  begin(url: string | null, isFull: boolean): number {
    const target = url ?? this.#parts.options.to
    if (target === null) {
      throw storageError('invalidConfiguration', {
        message: 'no backup location is configured',
        hint: 'Name a destination (holdfast backup create --to URL, or backup({ to }) in the library), or set backup-to.',
      })
    }
    if (this.#stopped.aborted) throw storageError('nodeDraining')
    if (this.#running !== null) {
      const { location } = this.#running
      throw storageError('backupInProgress', {
        message: `this node is already running a backup to ${location}`,
      })
    }
    this.#attempts += 1
    this.#isScheduledFailure = false
    this.#cancellation = new Cancellation()
    this.#ended = this.#run(target, isFull)
    return this.#attempts
  }

  /** As `begin`, and waits for the result. */
  async run(url: string | null, isFull: boolean): Promise<FinishedBackup> {
    const attempt = this.begin(url, isFull)
    await this.#ended
    if (this.#last?.attempt === attempt) return this.#last
    const { code, message, hint } = this.#failure ?? assert.fail('a backup either completes or fails')
    throw storageError(errorNameOfCode(code) ?? 'internalError', { message, hint })
  }

  /** Checks the stored backups again at once, because the store has lost an object or has got a replacement. */
  reassess(): void {
    this.#dueMs = 0
    this.#prover.invalidate()
    this.#keepProof()
  }

  /** Ends the schedule, and cancels the running backup. The next one, on this node or another, resumes it. */
  async stop(): Promise<void> {
    const reason = storageError('cancelled', { message: 'the node is stopping' })
    this.#stopped.abort(reason)
    this.#cancellation.abort(reason)
    this.#timer?.cancel()
    this.#leaderTimer?.cancel()
    await this.#prover.pause()
    await this.cancel(reason)
  }

  /** Cancels the running backup, and resolves once it has ended. */
  async cancel(reason: StorageError): Promise<void> {
    if (this.#running === null) return
    const ended = this.#ended
    this.#cancellation.abort(reason)
    await Promise.race([ended, sleep(this.#parts.clock, STOP_MS)])
    if (this.#ended === ended) await this.#store?.close()
    await ended
  }

  async #run(url: string, isFull: boolean): Promise<void> {
    const { clock, logger } = this.#parts
    const attempt = this.#attempts
    const startedMs = clock.wallMs()
    const beginMs = clock.monotonicMs()
    const location = withoutParameters(url)
    this.#running = { attempt, location, startedMs, phase: 'reading', records: 0, storedBytes: 0 }
    try {
      const outcome = await this.#make(url, isFull)
      this.#last = describe(outcome, { attempt, location, tookMs: clock.monotonicMs() - beginMs })
      this.#failure = null
      if (url === this.#parts.options.to)
        this.#durationsMs = [this.#durationsMs[1], Math.ceil(this.#last.tookMs)]
      logger.info('backup completed', { ...this.#last })
      if (this.#last.isConsistent === false) {
        logger.warning(NO_CUT, { backup: this.#last.name })
        // Check the schedule again, because the next backup is now due sooner.
        this.#dueMs = 0
      }
      for (const { message: reason } of outcome.damage)
        logger.error('the previous backup is damaged, so this one is full', { reason })
      if (outcome.problem !== null)
        logger.warning('backup completed with a warning', { error: outcome.problem })
    } catch (thrown) {
      const error = this.#fail(attempt, location, thrown)
      const level = this.#cancellation.aborted ? 'info' : 'error'
      logger[level]('backup failed', { location, error })
    } finally {
      this.#running = null
      this.#prover.invalidate()
      if (this.#timer !== null) this.#keepProof()
    }
  }

  #fail(attempt: number, location: string, thrown: unknown): StorageError {
    const error = toStorageError(thrown)
    const { code, message, hint } = error
    this.#failure = { attempt, location, failedMs: this.#parts.clock.wallMs(), code, message, hint }
    return error
  }

  async #make(url: string, isFull: boolean): Promise<BackupOutcome> {
    const { clock, random, disk, world, options, nodeId, directoryId, manifests } = this.#parts
    // Throws unless the node is serving.
    this.#catalog()
    let frozen: FrozenGroups | null = null
    const store = await world.stores.open(url)
    this.#store = store
    try {
      this.#cancellation.throwIfAborted()
      await assertFit(store)
      const codec = { compression: world.compression, key: options.key }
      const claim = await this.history.claim({ store, codec }, true)
      const { id: clusterId, isBranch, stamp, sites } = claim
      // Look for lost backups first. After this backup, they could pass for expired ones.
      if (url === options.to) await this.#losses.check(store)
      // The name of a vector index file has the sequence number of the last write in it, and a restored node opens the file only
      // after applying that write. List the files before the backup captures the groups, so that it contains those writes.
      const indexes = (await this.#parts.indexOffers()).map((offer) => asOfSequence(offer))
      const outcome = await createBackup(
        { store, disk, clock, random, codec, manifests },
        {
          // A copy has the directory ID of its original, and must not take over that node's lease.
          holder: isBranch ? `${directoryId}/${clusterId}` : directoryId,
          history: stamp,
          epoch: options.takeover?.lease.record.epoch,
          sites,
          clusterId,
          nodeId,
          version: HOLDFAST_VERSION,
          isFull,
          verifies: options.verifies,
          keepsKeyFiles: options.to !== null && url !== options.to,
          // Retention applies only to the scheduled destination.
          keepMs: url === options.to ? options.keepMs : null,
          keepsBase: options.archive !== undefined,
          freeze: async () => {
            frozen = await freezeGroups({
              ...this.#parts,
              catalog: () => this.#catalog(),
              freeze: (group) => this.#parts.freeze(group, this.#cancellation),
              isStopped: () => this.#cancellation.aborted,
            })
            this.history.assertSamePast(claim)
            return { sources: frozen.sources, isConsistent: frozen.isConsistent }
          },
          assertSound: async () => frozen?.assertSound(),
          uploadIndexes: (upload) => uploadIndexes(upload, indexes, this.#parts.logger),
          yieldLoop: this.#pacer(this.#cancellation),
          onProgress: (progress) => {
            if (this.#running !== null) this.#running = { ...this.#running, ...progress }
          },
        },
      )
      if (url !== options.to) return outcome
      await (frozen as FrozenGroups | null)?.commit(outcome.manifest.groups)
      const problem = await this.#expireArchive({ store, codec }, clusterId, sites).then(
        () => null,
        toStorageError,
      )
      return { ...outcome, problem: outcome.problem ?? problem }
    } finally {
      this.#store = null
      await (frozen as FrozenGroups | null)?.close()
      await store.close()
    }
  }

  /** Also runs without `archive-interval`, so that an archive expires after the option is removed. */
  async #expireArchive(source: RunSource, clusterId: string, sites: readonly string[]): Promise<void> {
    const { clock, options } = this.#parts
    const stored = await listBackups(source.store, this.manifests)
    const backups = manifestsOf(stored, clusterId)
    const nowMs = clock.wallMs()
    await expireArchive(source, backups, nowMs - longestKeepMs(backups, nowMs, options.keepMs, sites))
    await expireStagedRestores(source.store, nowMs)
    await this.#checkSuccession(source, stored, clusterId)
    await expirePredecessors(source, stored, clusterId, nowMs, options.keepMs)
  }

  /** Updates the rivals. Returns false if a restore would take this cluster for stopped, and choose a successor. */
  async #checkSuccession(source: RunSource, stored: readonly StoredBackup[], id: string): Promise<boolean> {
    const heads = headsOf(await readFamily(source, stored, id)).map((one) => one.id)
    this.#rivals = heads.filter((one) => one !== id)
    return heads.includes(id)
  }

  #catalog(): Catalog {
    const catalog = this.#parts.catalog()
    if (catalog === null) throw storageError('groupUnavailable', { message: 'the node is not serving yet' })
    return catalog
  }

  /** Returns a function that yields to the event loop regularly, however fast the engine is. */
  #pacer(signal: CancelSignal): () => Promise<void> {
    const { clock } = this.#parts
    let sinceMs = clock.monotonicMs()
    return async () => {
      signal.throwIfAborted()
      const workedMs = clock.monotonicMs() - sinceMs
      if (workedMs < WORK_MS) return
      await sleep(clock, PAUSE_MS)
      sinceMs = clock.monotonicMs()
    }
  }

  #keepProof(): void {
    const { isLeader, logger } = this.#parts
    if (isLeader() && !this.#stopped.aborted) this.#prover.poll()
    else this.#prover.pause().catch((error: unknown) => logger.info('closing the store failed', { error }))
  }

  #runIfDue(): void {
    const { clock, logger, options, isLeader, catalog } = this.#parts
    if (!isLeader()) return this.#forgetScheduledFailure()
    if (catalog() === null || this.#running !== null) return
    if (clock.monotonicMs() < Math.min(this.#dueMs, this.#watchDueMs)) return
    this.#watchDueMs = clock.monotonicMs() + WATCH_MS
    const url = options.to as string
    if (clock.monotonicMs() < this.#dueMs) {
      this.#watch(url).catch((error: unknown) => logger.info('listing the backups failed', { error }))
      return
    }
    // Whatever the outcome, do not try again at the next poll.
    this.#dueMs = clock.monotonicMs() + Math.min(RETRY_MS, options.intervalMs)
    this.#untilDue(url).then(
      (waitMs) => {
        if (waitMs > 0) {
          // The prover may have asked for a backup meanwhile.
          if (this.#dueMs !== 0) this.#dueMs = clock.monotonicMs() + waitMs
          this.#forgetScheduledFailure()
          // Another node may have stored a backup, or this one has just claimed the history.
          this.#prover.invalidate()
          this.#keepProof()
        } else if (this.#running === null && !this.#stopped.aborted) {
          this.begin(null, false)
          this.#isScheduledFailure = true
        }
      },
      (thrown: unknown) => {
        if (this.#stopped.aborted || toStorageError(thrown).name === 'instanceReplaced') return
        const error = this.#fail(0, withoutParameters(url), thrown)
        this.#isScheduledFailure = true
        logger.error('checking the backup schedule failed', { error })
      },
    )
  }

  /**
   * Brings the next check of the schedule forward if another node has stored a backup. If that node is a volume clone, a
   * restore would choose the clone's data until this cluster has branched.
   */
  async #watch(url: string): Promise<void> {
    await using store = closing(await this.#parts.world.stores.open(url))
    const names = await listBackupNames(store)
    if (names.some((name) => !this.#knownNames.has(name) && name !== this.#last?.name)) this.#dueMs = 0
    // The operator may have deleted a rival.
    else if (this.#rivals.length > 0 && [...this.#knownNames].some((name) => !names.includes(name)))
      this.#dueMs = 0
  }

  #forgetScheduledFailure(): void {
    if (this.#isScheduledFailure && this.#running === null) this.#failure = null
  }

  /** The time until the next backup is due, from the cluster's newest one. Ignores backups dated far in the future. */
  async #untilDue(url: string): Promise<number> {
    const { world, clock, options } = this.#parts
    await using store = closing(await world.stores.open(url))
    const codec = { compression: world.compression, key: options.key }
    this.#knownNames = new Set(await listBackupNames(store))
    const { id } = await this.history.claim({ store, codec }, false)
    const stored = await listBackups(store, this.manifests)
    const own = manifestsOf(stored, id)
    const nowMs = clock.wallMs()
    const newest = own.filter(({ madeMs }) => madeMs < nowMs + options.intervalMs).at(-1)
    if (newest === undefined) return 0
    const intervalMs = hasFailedCut(newest) ? Math.min(RETRY_MS, this.#intervalMs) : this.#intervalMs
    // An unreadable archive of a related history must not prevent a due backup.
    if (newest.madeMs + intervalMs <= nowMs) return 0
    if (newestBackup(own, Number.POSITIVE_INFINITY)?.name === this.#prover.damagedBackup) return 0
    // A backup shows that an idle cluster is still running.
    if (!(await this.#checkSuccession({ store, codec }, stored, id))) return 0
    return Math.min(newest.madeMs + intervalMs - nowMs, options.intervalMs)
  }
}

/**
 * Throws unless the store supports conditional writes. Without them, two nodes could both believe that they created an
 * object, and would corrupt each other's backups.
 */
export async function assertFit(store: ObjectStore): Promise<void> {
  const { createsOnce, comparesVersions, readsBack } = await store.probe()
  if (createsOnce && comparesVersions && readsBack) return
  throw storageError('invalidConfiguration', {
    message: `${store.location} cannot hold backups: it does not support conditional writes`,
    hint: 'holdfast store check URL says what is missing.',
  })
}

function describe(
  { manifest, writtenBytes, scannedGroups, damage: [damage], removed, problem }: BackupOutcome,
  about: Pick<FinishedBackup, 'attempt' | 'location' | 'tookMs'>,
): FinishedBackup {
  const { name, madeMs, fullMs, groups } = manifest
  return {
    ...about,
    name,
    madeMs,
    isFull: fullMs === madeMs,
    isConsistent: manifest.isConsistent === true,
    records: groups.reduce((sum, group) => sum + group.records, 0),
    storedBytes: writtenBytes,
    scannedGroups,
    ...(damage && { damage: damage.message }),
    removed,
    problem: explain(problem),
  }
}

function explain(problem: StorageError | null): string | null {
  return problem === null ? null : `${problem.code} ${problem.message}`
}

function withoutParameters(url: string): string {
  return redactText(url.replace(/\?.*$/, ''))
}
