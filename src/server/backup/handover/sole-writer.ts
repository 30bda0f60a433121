/**
 * Runs a node with `restore-if-empty` (docs/internals/design/handover.md). The node alternates between two roles. As the holder of the
 * writer's lease it serves, and commits through the archive (tenure.ts). Otherwise it follows that archive (log-follower.ts), and waits for
 * the lease. Only a starting node displaces a live holder, so two instances never take the location back and forth.
 *
 * Failure model: the archive has every committed entry, so the process may end at any moment. A handover and a stop only spare the writes in
 * progress an unknown outcome, and the successor the wait for the lease to expire.
 */

import { type StorageError, storageError, toStorageError } from '../../../base/errors/errors.ts'
import { sleep } from '../../../env/clock.ts'
import { randomHex } from '../../../env/random.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import type { Warmth } from '../../common/warmth.ts'
import type { LocalNode } from '../../control/local-node.ts'
import { type ArchiveStatus, ArchiveTotals } from '../archive/archive-status.ts'
import { ArchiveWriter, findChainReason } from '../archive/archive-writer.ts'
import { archivedIndex } from '../archive/collect-persisted.ts'
import type { StoredHeader } from '../format/archive-object.ts'
import type { WriterRecord } from '../format/writer-record.ts'
import { JobLease } from '../lease/job-lease.ts'
import { joinError, LeaseGate } from '../lease/lease-gate.ts'
import { startAgainError, type Takeover } from '../lease/takeover.ts'
import type { LeaseRequest, WriterLease } from '../lease/writer-lease.ts'
import { writeMarker } from '../restore/directory-marker.ts'
import type { BackupService } from '../service/backup-service.ts'
import { awaitLoads } from './await-loads.ts'
import { type FollowerNode, LogFollower } from './log-follower.ts'
import { awaitJobs, type JobParts, returnJobs } from './running-jobs.ts'
import { groupsOf, Tenure, type TenureStart } from './tenure.ts'

const POLL_MS = 2
const RETRY_MS = 1_000
/** A wait for the store fails after this long without a running backup or upload. */
const STALL_MS_MAX = 10_000
/** A handover waits this long for the writes in progress. Their outcome is then unknown. */
const DRAIN_MS_MAX = 5_000
/** The errors after which the groups cannot reach the end of the archive, however often they try. */
const STRANDING: ReadonlySet<string> = new Set([
  'backupDamaged',
  'newerFormat',
  'invalidConfiguration',
  'unsafeExposure',
])

export type WriterParts = {
  readonly node: FollowerNode & Pick<LocalNode, 'routers' | 'fail' | 'failure' | 'dataGroups'>
  readonly takeover: Takeover
  readonly backups: BackupService
  /** The value of `archive-interval`, by which the alerts judge the age of an upload. */
  readonly intervalMs: number
  /** See `TenureParts`. */
  readonly replayObjectsMax: number | undefined
  readonly nextRowId: () => Promise<number>
  /** Starts to load the tables. The result reports the progress of each data group. */
  readonly loadTables: () => () => readonly Warmth[]
  readonly jobs: () => JobParts
}

export class SoleWriter {
  readonly gate: LeaseGate
  readonly #parts: WriterParts
  readonly #lease: WriterLease
  readonly #totals: ArchiveTotals
  #tenure: Tenure | null = null
  /** Settles once the present tenure has ended, and the lease is released if it has to be. */
  #serving: Promise<void> = Promise.resolve()
  #wake: () => void = () => {}
  /** Why the node can no longer serve, if that happened in the background. */
  #failure: StorageError | null = null
  #hasStarted = false
  #isStopping = false

  constructor(parts: WriterParts) {
    const { node, takeover, backups } = parts
    this.#parts = parts
    this.#lease = takeover.lease
    this.#totals = new ArchiveTotals(node.world)
    this.gate = new LeaseGate(takeover.lease)
    this.#lease.onChange = () => this.#wake()
    this.#lease.onRecordLost = () => {
      this.#tenure?.auditSoon()
      backups.reassess()
    }
  }

  /** False until the node may accept its first client. */
  get hasStarted(): boolean {
    return this.#hasStarted
  }

  archiveStatus(): ArchiveStatus {
    const idle = { isArchiver: false, restorableUntilMs: null, lagMs: 0, problem: null, unarchivedBytes: 0 }
    return {
      intervalMs: this.#parts.intervalMs,
      ...(this.#tenure?.status() ?? idle),
      ...this.#totals.status(),
    }
  }

  /** If the node follows the archive, loads its tables and takes over. Resolves once its groups have committed through the archive. */
  async takeOver(): Promise<void> {
    const { node, takeover, loadTables } = this.#parts
    if (takeover.kind !== 'follows') return
    const follower = new LogFollower(node, takeover.source, takeover.head)
    try {
      await awaitLoads(node, loadTables(), {
        awaitsIndexes: takeover.hasHolder,
        catchUp: () => follower.catchUp(),
      })
      await this.#succeed(follower, takeover.head.clusterId, takeover.hasPassword, takeover.role)
    } catch (thrown) {
      const { name } = toStorageError(thrown)
      if (!['backupDamaged', 'invalidConfiguration', 'instanceReplaced'].includes(name)) throw thrown
      throw await this.#discardDirectory(thrown, name === 'backupDamaged')
    }
    await this.#untilStored(() => groupsOf(node).every(({ raft }) => raft.soleReadIndex() !== null))
  }

  /** Resolves once the store has the node's state, and its tables are loaded. Call it after `takeOver`. */
  async start(): Promise<void> {
    const { node, takeover, loadTables } = this.#parts
    if (node.cluster.members.length > 1) throw joinError()
    if (takeover.kind === 'holds') {
      this.#begin(await this.#prepareOwnState())
      await awaitLoads(node, loadTables(), { awaitsIndexes: false })
    }
    await this.#untilStored(() => this.#tenure?.isRestorable === true)
    this.#hasStarted = true
    this.#wake()
  }

  /** Releases the lease. Rejects if the store has lost a part of the data, and the node could not replace it. */
  async stop(): Promise<void> {
    const tenure = this.#tenure
    try {
      if (tenure !== null) await this.#repairStore(tenure)
    } catch (thrown) {
      const cause = toStorageError(thrown)
      throw storageError('writesNotStored', {
        message: `the store lacks a part of the data: ${cause.message}`,
        cause,
      })
    } finally {
      this.#isStopping = true
      this.#wake()
      await this.#serving
    }
  }

  close(): void {
    this.#isStopping = true
    this.#tenure?.stop()
    this.#lease.close()
  }

  /** Takes the lease, follows the archive to its end, and begins a tenure. */
  async #succeed(
    follower: LogFollower,
    history: string,
    hasPassword: boolean | null,
    role: LeaseRequest['role'],
  ): Promise<void> {
    const { node, takeover } = this.#parts
    const { source, checkRecord } = takeover
    // A fenced holder may not know yet that it has been replaced.
    if (this.#lease.isHeld) await this.#lease.confirm()
    const isTaken =
      this.#lease.isHeld ||
      (await this.#lease.acquire({
        role,
        history,
        hasPassword,
        isWanted: (record) => {
          checkRecord(record)
          this.gate.restartReason = findUnprobedHolder(record)
          return (record?.history ?? history) === history
        },
        whileWaiting: () => follower.catchUp(),
      }))
    if (!isTaken && role === 'restart') throw this.#lease.supersededError()
    if (!isTaken)
      throw storageError('invalidConfiguration', {
        message: `another history has replaced ${history} in ${source.store.location}`,
      })
    this.gate.restartReason = null
    // A previous holder that stopped during a backup would block this node's backups for minutes.
    const head = await JobLease.revokeDuring(
      { ...node.world, store: source.store },
      follower.finish(this.#lease.record.watermark),
    )
    node.throwIfEnded()
    const writer = new ArchiveWriter(source, history)
    writer.continueAfter(head)
    this.#begin({ writer, head, hasBase: true })
    node.host?.campaignAlone()
  }

  /** Compares a directory that was not restored for this start with the archive, and decides where the archive continues. */
  async #prepareOwnState(): Promise<TenureStart> {
    const { node, takeover, backups } = this.#parts
    const { source } = takeover
    if (!(await this.#untilAllGroups(STALL_MS_MAX, ({ raft }) => raft.soleReadIndex() !== null)))
      throw storageError('groupUnavailable', { message: 'a group has no leader' })
    const before = await backups.history.currentId()
    // Read the head before the claim compares it with the log. An object that arrives after the comparison then fences the first upload.
    const writer = new ArchiveWriter(source, before)
    const found = await writer.head()
    const { id } = await backups.history.claim(source, false)
    // A copy of the holder's directory has the same marker. Only its log shows that the location has newer writes.
    if (id !== before) {
      const message = `the data directory is an old copy: ${source.store.location} has writes that it lacks`
      throw await this.#discardDirectory(storageError('invalidConfiguration', { message }), false)
    }
    const ranges = found.header?.groups ?? []
    const compacted = groupsOf(node).find((one) => one.raft.termAt(archivedIndex(ranges, one.id)) === null)
    const reason =
      findChainReason(found, source.codec.key?.check ?? null) ??
      (compacted && `group ${compacted.id} compacted its log before the entries were archived`)
    return { writer, head: reason ?? (found.header as StoredHeader), hasBase: false }
  }

  /** Makes the next attempt of the start restore the location's data. Returns the error that asks for that attempt. */
  async #discardDirectory(cause: unknown, beginsHistory: boolean): Promise<StorageError> {
    const { node, takeover } = this.#parts
    const marker = { location: takeover.source.store.location, token: randomHex(node.world.random, 16) }
    await writeMarker(node.world.disk, { ...marker, ...(beginsHistory && { beginsHistory }) })
    await this.#release(null)
    return startAgainError(cause)
  }

  #begin(start: TenureStart): void {
    const { node, backups, replayObjectsMax, nextRowId } = this.#parts
    let isFenced = false
    const onFenced = (): void => {
      isFenced = true
      this.#wake()
    }
    const tenure = new Tenure(
      { node, lease: this.#lease, backups, totals: this.#totals, replayObjectsMax, nextRowId, onFenced },
      start,
    )
    backups.history.isSoleWriter = true
    this.#tenure = tenure
    this.gate.log = tenure
    this.gate.phase = 'open'
    for (const group of groupsOf(node)) group.schedule()
    this.#serving = this.#serve(tenure, () => isFenced).catch((error: unknown) =>
      node.fail(toStorageError(error)),
    )
  }

  async #serve(tenure: Tenure, isFenced: () => boolean): Promise<void> {
    const { node, takeover, jobs } = this.#parts
    const lease = this.#lease
    const mayCommit = (): boolean => lease.isHeld && !isFenced()
    while (mayCommit() && !this.#isStopping && !(this.#hasStarted && lease.isRequested))
      await new Promise<void>((resolve) => (this.#wake = resolve))
    const isLeaving = mayCommit()
    const drain = (): Promise<boolean> =>
      this.#untilAllGroups(DRAIN_MS_MAX, (group) => !group.hasProposals || !mayCommit())
    if (isLeaving && !this.#isStopping) {
      node.world.logger.info('another instance has asked for the location; handing over')
      this.gate.phase = 'finishing'
      await awaitJobs(jobs())
      this.gate.phase = 'draining'
      if (await drain()) await returnJobs(jobs(), DRAIN_MS_MAX)
    }
    this.gate.phase = 'draining'
    await drain()
    tenure.stop()
    this.#tenure = null
    this.gate.log = null
    this.gate.phase = 'following'
    // The groups of a start on its own directory may have committed entries that the archive lacks, so they cannot follow it.
    const mayFollow = this.#hasStarted || (takeover.kind === 'follows' && lease.isHeld)
    const { head } = tenure
    if (!mayFollow || head === null) {
      // Another attempt would replace the directory, which may hold an operator's restore.
      const keepsDirectory = takeover.kind === 'holds' && !lease.isHeld
      this.#failure = keepsDirectory ? lease.supersededError() : startAgainError(lease.supersededError())
    } else
      for (const group of groupsOf(node))
        if (group.isRunning) group.follow(archivedIndex(head.groups, group.id), [])
    if (isLeaving || this.#isStopping || this.#failure !== null) await this.#release(tenure)
    if (!this.#isStopping && this.#failure === null)
      this.#standBy(head as StoredHeader).catch((error: unknown) => node.fail(toStorageError(error)))
  }

  async #release(tenure: Tenure | null): Promise<void> {
    const lease = this.#lease
    try {
      if (lease.isHeld) await lease.release(tenure?.finalWatermark ?? lease.record.watermark)
    } catch (error) {
      this.#parts.node.world.logger.warning("the writer's lease was not released; it will expire", { error })
    }
  }

  /** The node stays up without serving. If it exited, its supervisor would restart it, and it would displace its successor. */
  async #standBy(head: StoredHeader): Promise<void> {
    const { node, takeover, backups } = this.#parts
    const { clock, logger } = node.world
    const follower = new LogFollower(node, takeover.source, head)
    const wasReplaced = !this.#lease.isHeld
    if (wasReplaced) logger.info('another instance has taken over; this one can be stopped')
    // If a backup of the ended tenure continued in the next one, it could delete what another instance has stored.
    await backups.cancel(this.#lease.supersededError())
    for (let failures = 0; !this.#isStopping; failures++) {
      try {
        await this.#succeed(follower, head.clusterId, null, 'standby')
        if (wasReplaced) logger.warning('no other instance is serving; serving again')
        return
      } catch (thrown) {
        const error = toStorageError(thrown)
        if (this.#isStopping) return
        if (STRANDING.has(error.name)) {
          logger.error('this instance cannot follow the archive, and serves again only after a restart', {
            error,
          })
          this.gate.restartReason = `this one serves again only after a restart: ${error.message}`
          await this.#release(null)
          this.#failure = this.#hasStarted ? error : await this.#discardDirectory(error, true)
          return
        }
        if (failures === 0) logger.warning('following the archive failed; retrying', { error })
      }
      await sleep(clock, RETRY_MS)
    }
  }

  /** A stop would cancel the backup that replaces lost or corrupt objects, and no other instance has the data. */
  async #repairStore(tenure: Tenure): Promise<void> {
    const { node, backups } = this.#parts
    if (backups.status().proof?.isDamaged === true) {
      while (backups.status().running !== null) await sleep(node.world.clock, POLL_MS)
      await backups.run(null, false)
    }
    await this.#untilStored(() => tenure.isRestorable || this.#tenure !== tenure)
  }

  /** Resolves to false after the timeout. */
  async #untilAllGroups(timeoutMs: number, holds: (group: AnyGroup) => boolean): Promise<boolean> {
    const { node } = this.#parts
    const endMs = node.world.clock.monotonicMs() + timeoutMs
    while (!groupsOf(node).every(holds)) {
      if (node.world.clock.monotonicMs() > endMs) return false
      await sleep(node.world.clock, POLL_MS)
    }
    return true
  }

  /** Waits for a condition that uploads and backups bring about. Rejects if neither makes progress. */
  async #untilStored(holds: () => boolean): Promise<void> {
    const { node, backups } = this.#parts
    const { clock } = node.world
    for (let idleMs = 0; !holds(); idleMs += POLL_MS) {
      if (this.#failure !== null) throw this.#failure
      if (node.failure !== null) throw node.failure
      const { running, failure } = backups.status()
      if (running !== null || this.#tenure?.isUploading === true) idleMs = 0
      if (idleMs > STALL_MS_MAX) {
        const reason = failure?.message ?? this.gate.fault?.message ?? 'the store does not answer'
        throw storageError('writesPaused', { message: `the log cannot be archived: ${reason}` })
      }
      await sleep(clock, POLL_MS)
    }
  }
}

/** A holder of release 0.12 answers no probe, so a replaced instance cannot tell its crash from an idle period. */
function findUnprobedHolder(record: WriterRecord | null): string | null {
  return record?.state === 'held' && record.probe === undefined
    ? 'it runs release 0.12, so if it has crashed, this one serves again only after a restart'
    : null
}
