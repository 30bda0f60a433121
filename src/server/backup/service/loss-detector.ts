/**
 * Notices that the scheduled location has lost whole backups, and keeps that finding in the control group, so that it survives a restart
 * and a change of leader. The rules are in format/inventory.ts.
 *
 * Failure model: if the control group rejects the change, its old inventory stays, and the next check finds the same loss again.
 */
import { Buffer } from 'node:buffer'
import { isDeepStrictEqual } from 'node:util'
import { sha256Hex } from '../../../base/checksum.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import type { ObjectStore } from '../../../env/object-store.ts'
import type { HistoryRecord, Inventory } from '../../../state/machines/backup-history-machine.ts'
import { listBackups } from '../format/backup-objects.ts'
import { nextInventory } from '../format/inventory.ts'
import type { ManifestCache } from '../format/manifest-cache.ts'
import { readProof } from '../format/proof-record.ts'
import type { StoredBackup } from '../format/retention-rules.ts'
import type { HistoryOwner } from './backup-history-owner.ts'
import type { BackupOptions } from './backup-options.ts'
import type { BackupLoss } from './backup-status.ts'

export type DetectorParts = {
  readonly clock: Clock
  readonly logger: Logger
  readonly options: BackupOptions
  readonly history: HistoryOwner
  readonly manifests: ManifestCache
  readonly clusterVersion: () => number
}

export class LossDetector {
  readonly #parts: DetectorParts
  /** A hash, because the URL can contain secrets. It covers the URL's parameters, which can name another server. */
  readonly #location: string
  #inventory: Inventory | undefined

  constructor(parts: DetectorParts) {
    this.#parts = parts
    this.#location = sha256Hex(Buffer.from(parts.options.to ?? '')).slice(0, 16)
  }

  /** The loss as of the last call of `load` or `check`. */
  get loss(): BackupLoss | undefined {
    const loss = this.#inventory?.loss
    return loss && { backup: loss.backups.at(-1) as string, foundMs: loss.foundMs }
  }

  /** The newest backup that the location held at that time. */
  get newestBackup(): string | undefined {
    return this.#inventory?.sample.at(-1)
  }

  /** Reads the inventory without asking the store. Returns null if the control group has no record, or does not respond. */
  async load(): Promise<HistoryRecord | null> {
    try {
      const record = await this.#parts.history.ownRecord()
      this.#inventory = record?.inventory?.location === this.#location ? record.inventory : undefined
      return record
    } catch (error) {
      this.#parts.logger.info('reading the inventory of backups failed', { error })
      return null
    }
  }

  /** Lists the backups in the scheduled location, and updates the inventory. Throws if the store cannot be read. */
  async check(store: ObjectStore): Promise<readonly StoredBackup[]> {
    const { clock, logger, options, history, manifests, clusterVersion } = this.#parts
    // Read the record first, so that each of its backups was stored before the listing began.
    const record = clusterVersion() >= FEATURE_VERSIONS.backupInventory ? await this.load() : null
    let backups = await listBackups(store, manifests)
    if (record === null) return backups
    const compare = (deleted: readonly string[]): Inventory =>
      nextInventory(record.inventory, {
        location: this.#location,
        history: record.id,
        backups,
        deleted,
        nowMs: clock.wallMs(),
        keepMs: options.keepMs,
      })
    let next = compare([])
    if (next.loss !== undefined) {
      // A listing is not atomic: it can lack both an expired backup and the new one that expired it.
      backups = await listBackups(store, manifests)
      next = compare((await readProof(store)).deleted ?? [])
    }
    this.#inventory = next
    if (isDeepStrictEqual(next, record.inventory)) return backups
    if (next.loss !== undefined && next.loss.foundMs !== record.inventory?.loss?.foundMs)
      logger.error('the backup location has lost backups', { backup: this.loss?.backup })
    await history
      .storeInventory(record, next)
      .catch((error: unknown) => logger.info('storing the inventory of backups failed', { error }))
    return backups
  }
}
