/**
 * Runs a node as the holder of the writer's lease: stores its first state, keeps the record's watermark current, and hands the location
 * over when a successor asks for it or the node stops (docs/internals/design/handover.md).
 *
 * Failure model: the lease is released only after the archive has every write. If that fails, the lease expires instead, and the successor
 * proceeds as after a crash.
 */

import { type StorageError, storageError, toStorageError } from '../../../base/errors/errors.ts'
import { sleep } from '../../../env/clock.ts'
import { randomHex } from '../../../env/random.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import { ROW_ID_GAP } from '../../../state/machines/skip-ids.ts'
import type { LocalNode } from '../../control/local-node.ts'
import { failureError } from '../../routing/operation.ts'
import { submitControl } from '../../routing/submit-control.ts'
import type { Watermark } from '../format/writer-record.ts'
import { joinError, LeaseGate } from '../lease/lease-gate.ts'
import type { Takeover } from '../lease/writer-lease.ts'
import { TAKEOVER_MS, type WriterLease } from '../lease/writer-lease.ts'
import { writeMarker } from '../restore/directory-marker.ts'
import { recoverGroupCommand } from '../restore/restore-node.ts'
import type { Archiver, RestorablePoint } from '../service/archiver.ts'
import type { BackupService } from '../service/backup-service.ts'

const GROUP_POLL_MS = 2
const RETRY_MS = 100
/** An attempt to store the state fails after this long without progress. A running backup counts as progress. */
const STALL_MS_MAX = 10_000
/** The watermark follows the archive at this interval, because each update is a write to the store. */
const WATERMARK_MS = 5_000
/** The approximate size of a command in the log. */
const COMMAND_BYTES = 64

type WriterNode = Pick<LocalNode, 'world' | 'cluster' | 'host' | 'routers' | 'failure' | 'dataGroups'>

export type WriterParts = {
  readonly node: WriterNode
  readonly takeover: Takeover
  readonly archiver: Archiver
  readonly backups: BackupService
  readonly nextRowId: () => Promise<number>
}

type Stored = { readonly history: string; readonly watermark: Watermark }

export class SoleWriter {
  readonly gate: LeaseGate
  readonly #parts: WriterParts
  readonly #lease: WriterLease
  /** The monotonic time before which every applied write is in the recorded history. */
  #storedMs = Number.NEGATIVE_INFINITY
  #publishedMs = Number.NEGATIVE_INFINITY
  #releasedMs = 0
  /** The final watermark, while the gate has yielded. */
  #final: Stored | null = null
  /** The step that a renewal of the lease has started. One runs at a time. */
  #step: Promise<void> | null = null
  #isFailing = false
  #isStopping = false

  constructor(parts: WriterParts) {
    const { node, takeover, archiver } = parts
    this.#parts = parts
    this.#lease = takeover.lease
    this.gate = new LeaseGate({
      clock: node.world.clock,
      lease: takeover.lease,
      archiveIntervalMs: archiver.status().intervalMs,
      storedMs: () => this.#updateStoredMs(),
      unarchivedBytes: () => archiver.unarchivedBytes,
      archiveProblem: () => archiver.status().problem,
    })
  }

  /** Resolves once the node may accept writes. */
  async start(): Promise<void> {
    const { node, takeover, backups } = this.#parts
    if (node.cluster.members.length > 1) throw joinError()
    await this.#untilAllGroups('has no leader', ({ isLeader }) => isLeader)
    if (!takeover.isStored) await this.#refuseStaleCopy()
    if (takeover.mayHaveLostIds) await this.#skipIds()
    // The skip must be stored before an ID is generated. Otherwise the next instance would skip to the same IDs.
    if (!takeover.isStored || takeover.mayHaveLostIds) await this.#publish(await this.#archiveAll())
    else this.#storedMs = node.world.clock.monotonicMs()
    this.gate.phase = 'open'
    this.#lease.onRenewal = () => this.#onRenewal()
    this.#lease.onEnded = () => void this.#retire()
    this.#lease.onRecordLost = () => backups.reassess()
  }

  /** Stores the last writes and releases the lease. Rejects if the store lacks a write that was acknowledged. */
  async stop(): Promise<void> {
    this.#isStopping = true
    await this.#step
    let cause: StorageError = this.#lease.supersededError()
    try {
      if (this.#lease.isHeld) await this.#release()
    } catch (thrown) {
      cause = toStorageError(thrown)
      this.#parts.node.world.logger.warning("the writer's lease was not released; it will expire", {
        error: cause,
      })
    }
    if (!this.gate.hasUnstoredWrites) return
    throw storageError('writesNotStored', {
      message: `the last writes were not stored: ${cause.message}`,
      cause,
    })
  }

  close(): void {
    this.#isStopping = true
    this.#lease.end()
  }

  #onRenewal(): void {
    this.gate.settleHeld()
    if (this.#step !== null || this.#isStopping) return
    this.#step = this.#nextStep()
      .then(
        () => {
          this.#isFailing = false
        },
        (error: unknown) => {
          if (!this.#isFailing)
            this.#parts.node.world.logger.warning('updating the writer record failed; retrying', { error })
          this.#isFailing = true
        },
      )
      .finally(() => {
        this.#step = null
      })
  }

  async #nextStep(): Promise<void> {
    const { node, archiver } = this.#parts
    const { clock, logger } = node.world
    const { state } = this.#lease
    if (state === 'requested') await this.#handOver()
    else if (state === 'released' && clock.monotonicMs() - this.#releasedMs > TAKEOVER_MS) {
      await this.#lease.update({ state: 'held' })
      logger.warning('no instance has taken the released lease; serving again')
    } else if (state === 'held' && archiver.restorable !== null && this.#isWatermarkDue(archiver.restorable))
      await this.#publish(archiver.restorable)
    if (this.#lease.state !== 'held') return
    this.#final = null
    this.gate.phase = 'open'
  }

  async #handOver(): Promise<void> {
    const { logger } = this.#parts.node.world
    if (this.gate.phase === 'open') logger.info('another instance has asked for the location; handing over')
    try {
      await this.#release()
    } catch (error) {
      // The successor has to wait only for writes that would otherwise be lost.
      if (!this.gate.hasUnstoredWrites) this.#lease.end()
      throw error
    }
  }

  async #release(): Promise<void> {
    const { node, backups } = this.#parts
    const { clock } = node.world
    // A release with an unknown outcome is repeated as it was, because a successor may be serving already.
    if (this.#final === null) {
      this.gate.phase = 'draining'
      await this.#untilAllGroups('has not completed its writes', ({ hasProposals }) => !hasProposals)
      // The stop would cancel the replacement of a damaged backup, and no successor has restored the data yet.
      if (this.#isStopping && backups.status().proof?.isDamaged === true) {
        while (backups.status().running !== null) await sleep(clock, RETRY_MS)
        await backups.run(null, false)
      }
      this.#final = await this.#describe(await this.#archiveAll())
      this.gate.settleHeld()
      this.gate.phase = 'yielded'
      this.gate.settleHeld()
      if (this.#final.history === this.#lease.record.history) this.gate.onAllStored()
    }
    this.#releasedMs = clock.monotonicMs()
    await this.#lease.update({ ...this.#final, state: 'released' })
    this.gate.onAllStored()
  }

  async #untilAllGroups(problem: string, holds: (group: AnyGroup) => boolean): Promise<void> {
    const { node } = this.#parts
    const { clock } = node.world
    const endMs = clock.monotonicMs() + STALL_MS_MAX
    for (;;) {
      const late = [...(node.host?.groups.values() ?? [])].find((group) => !holds(group))
      if (late === undefined) return
      if (node.failure !== null || clock.monotonicMs() > endMs)
        throw node.failure ?? storageError('groupUnavailable', { message: `group ${late.id} ${problem}` })
      await sleep(clock, GROUP_POLL_MS)
    }
  }

  /** Returns a restore point that has a backup, and every write that was committed before the call. */
  async #archiveAll(): Promise<RestorablePoint> {
    const { node, archiver, backups } = this.#parts
    const { clock } = node.world
    let progress = { timeMs: clock.monotonicMs(), bytes: archiver.unarchivedBytes }
    for (;;) {
      if (!this.#lease.isHeld) throw this.#lease.supersededError()
      const point = await archiver.archiveNow()
      if (point?.backup) return { ...point, backup: point.backup }
      if (backups.status().running !== null || archiver.unarchivedBytes < progress.bytes)
        progress = { timeMs: clock.monotonicMs(), bytes: archiver.unarchivedBytes }
      if (node.failure !== null || clock.monotonicMs() - progress.timeMs > STALL_MS_MAX) {
        const reason =
          backups.status().failure?.message ?? archiver.status().problem ?? 'the archiver is not running'
        throw (
          node.failure ?? storageError('writesPaused', { message: `the log cannot be archived: ${reason}` })
        )
      }
      await sleep(clock, RETRY_MS)
    }
  }

  #isWatermarkDue({ history, backup, sequence }: RestorablePoint): boolean {
    const { record } = this.#lease
    if (record.history !== history || record.watermark?.backup !== backup) return true
    const ageMs = this.#parts.node.world.clock.monotonicMs() - this.#publishedMs
    return record.watermark.sequence !== sequence && ageMs >= WATERMARK_MS
  }

  async #publish(point: RestorablePoint): Promise<void> {
    const isNewBase = this.#lease.record.watermark?.backup !== point.backup
    await this.#lease.update(await this.#describe(point))
    const { node, backups } = this.#parts
    this.#publishedMs = node.world.clock.monotonicMs()
    // The prover counts a watermark that the store no longer reaches as damage.
    if (backups.status().proof?.isDamaged === true && isNewBase) backups.reassess()
  }

  async #describe({ history, backup, sequence }: RestorablePoint): Promise<Stored> {
    return { history, watermark: { backup, sequence, nextRowId: await this.#parts.nextRowId() } }
  }

  #updateStoredMs(): number {
    const point = this.#parts.archiver.restorable
    // The next start restores only the recorded history.
    if (point?.history === this.#lease.record.history)
      this.#storedMs = Math.max(this.#storedMs, point.startedMs)
    return this.#storedMs
  }

  /** The node stays up without serving. If it exited, its supervisor would restart it, and it would take the lease back. */
  async #retire(): Promise<void> {
    const { node, archiver, backups } = this.#parts
    this.gate.settleHeld()
    if (this.#isStopping) return
    if (this.gate.hasUnstoredWrites)
      node.world.logger.error(
        'another instance took over before the last writes were stored; they are only in this data directory',
      )
    else node.world.logger.info('another instance has taken over; this one can be stopped')
    await Promise.all([archiver.stop(), backups.stop()])
  }

  /** A copy of the holder's directory has the same marker. Only its log shows that the location has newer writes. */
  async #refuseStaleCopy(): Promise<void> {
    const { node, backups } = this.#parts
    const { disk, random } = node.world
    const { location, hasBranched } = await backups.claimHistory()
    if (!hasBranched) return
    await writeMarker(disk, { location, token: randomHex(random, 16) })
    throw storageError('invalidConfiguration', {
      message: `the data directory is an old copy: ${location} has writes that it lacks`,
      hint: 'Start again. The node then quarantines the directory, and restores the newest state.',
    })
  }

  /** Skips the IDs and revisions that an earlier instance may have handed out. Clients may still hold them. */
  async #skipIds(): Promise<void> {
    const { node, nextRowId } = this.#parts
    // The state may be older than earlier skips, if the operator has restored it.
    const floor = (this.#lease.record.watermark?.nextRowId ?? 0) + ROW_ID_GAP
    do await submitControl(node.routers, { kind: 'skipIds' }, true)
    while ((await nextRowId()) < floor)
    const command = recoverGroupCommand(node.world.clock.wallMs())
    const skips = [...node.dataGroups()].map(
      ({ id: group }) =>
        new Promise((reply, reject) =>
          node.routers?.keys.submit(
            { group, command, isWrite: true, bytes: COMMAND_BYTES, lane: null },
            { reply, fail: (failure) => reject(failureError(failure)) },
          ),
        ),
    )
    await Promise.all(skips)
  }
}
