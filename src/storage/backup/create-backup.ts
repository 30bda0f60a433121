/**
 * Creates a backup: writes the runs, reads them back, and then writes the manifest that commits the backup
 * (docs/internals/formats/backup.md). Afterwards it removes expired backups and unreferenced runs.
 *
 * Failure model: a failure or crash before the manifest is written leaves existing backups unchanged, and the
 * next attempt reuses this attempt's chunks. A later failure is returned as `problem`, because the backup
 * exists.
 */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { StorageError, storageError, toStorageError } from '../../base/errors/errors.ts'
import type { Clock } from '../../env/clock.ts'
import type { Disk } from '../../env/disk.ts'
import type { ObjectStore } from '../../env/object-store.ts'
import type { Random } from '../../env/random.ts'
import type { ChunkCodec } from '../objects/chunk.ts'
import type { Run } from '../objects/run-records.ts'
import { RunWriter, type RunWriterOptions } from '../objects/run-writer.ts'
import type { StoredFile } from '../objects/stored-file.ts'
import { makeBackupName, makeRunId } from './backup-name.ts'
import {
  listBackups,
  manifestObject,
  readManifest,
  removeBackups,
  removeGarbage,
  removeRun,
} from './backup-objects.ts'
import { JobLease, type UnfinishedRun } from './job-lease.ts'
import { type KeyFile, KeyFileReader, KeyFileUnusable, KeyFileWriter } from './key-file.ts'
import {
  BACKUP_DIRECTORY,
  describeLast,
  type LastBackup,
  readLastBackup,
  removeOtherKeyFiles,
  writeLastBackup,
} from './last-backup.ts'
import {
  encodeManifest,
  type GroupBackup,
  type HistoryStamp,
  indexFilesOf,
  type Manifest,
  type Verification,
} from './manifest.ts'
import { chooseExpired, mayExtend, type StoredBackup } from './retention.ts'
import { verifyRuns } from './verify-backup.ts'
import { writeChanges } from './write-changes.ts'
import { type StateChanges, type StateSource, writeGroup } from './write-group.ts'

/** No key file is saved if less than this share of the disk is free. */
const FREE_SHARE_MIN = 0.1

export type BackupWorld = {
  readonly store: ObjectStore
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
  readonly codec: ChunkCodec
  readonly chunkBytes?: number
}

export type BackupProgress = {
  readonly phase: 'writing' | 'verifying' | 'tidying'
  readonly records: number
  readonly storedBytes: number
}

/** The target of the index files of a backup or snapshot. */
export type FileUpload = Omit<RunWriterOptions, 'id' | 'isResumed'> & {
  readonly nextRunId: () => string
  readonly verifies: Verification
  /** The files of the backup that this one extends, which it may reference instead of uploading their successors. */
  readonly previous: readonly StoredFile[]
}

export type BackupRequest = {
  /** Identifies the lease holder. It is stable for the lifetime of the data directory. */
  readonly holder: string
  readonly clusterId: string
  readonly history?: HistoryStamp | null
  readonly nodeId: string
  readonly version: string
  /** The date of the backup and of its name, if the state is that of an earlier time. Default: now. */
  readonly madeMs?: number
  /** Forces a full backup even if an incremental one is possible. */
  readonly isFull: boolean
  readonly verifies: Verification
  /** The retention period (see `chooseExpired`); null keeps all backups. */
  readonly keepMs: number | null
  /** The sites of the cluster's nodes, beginning with this one's (see `chooseExpired`). */
  readonly sites?: readonly string[]
  /** Set if the log is archived. Keeps the newest expired backup as the base for replay (see `chooseExpired`). */
  readonly keepsBase?: boolean
  /**
   * Snapshots every group, in ascending order. The result includes all writes acknowledged before the call.
   */
  readonly freeze: () => Promise<{
    readonly sources: readonly StateSource[]
    readonly isConsistent?: boolean
  }>
  /** Throws if the source has reported corruption, which invalidates the data read from it. */
  readonly assertSound: () => Promise<void>
  /** Called once the records are stored and verified. Absent: the backup has no index files. */
  readonly uploadIndexes?: (upload: FileUpload) => Promise<readonly StoredFile[]>
  /** Called every few milliseconds of work to yield. Throws to cancel the job. */
  readonly yieldLoop: () => Promise<void>
  readonly onProgress: (progress: BackupProgress) => void
}

export type BackupOutcome = {
  readonly manifest: Manifest
  readonly writtenBytes: number
  /** The expired backups that were removed. */
  readonly removed: readonly string[]
  /** The error of a secondary step that failed, or null. The backup itself is valid either way. */
  readonly problem: StorageError | null
}

export async function createBackup(world: BackupWorld, request: BackupRequest): Promise<BackupOutcome> {
  const lease = await JobLease.take(world, request.holder)
  const attempt = new Attempt(world, request, lease)
  let manifest: Manifest
  try {
    manifest = await attempt.make()
  } catch (error) {
    await attempt.giveUp(error)
    throw error
  }
  return attempt.tidy(manifest)
}

type Written = { readonly group: GroupBackup; readonly run: Run | null }

class Attempt {
  readonly #world: BackupWorld
  readonly #request: BackupRequest
  readonly #lease: JobLease
  readonly #madeMs: number
  readonly #name: string
  #backups: readonly StoredBackup[] = []
  #runs: readonly UnfinishedRun[] = []
  /** The objects that now belong to each run resumed from an earlier attempt. */
  readonly #resumed = new Map<string, ReadonlySet<string>>()
  readonly #keyFiles = new Map<number, KeyFile>()
  #keyFailure: unknown = null
  #records = 0
  #storedBytes = 0

  constructor(world: BackupWorld, request: BackupRequest, lease: JobLease) {
    this.#world = world
    this.#request = request
    this.#lease = lease
    this.#madeMs = request.madeMs ?? world.clock.wallMs()
    this.#name = makeBackupName(this.#madeMs, world.random)
  }

  async make(): Promise<Manifest> {
    const { store, codec } = this.#world
    const { freeze, clusterId, history, nodeId, version, verifies, assertSound } = this.#request
    this.#backups = await listBackups(store)
    await this.#removeOldKeyFiles()
    const { sources, ...cut } = await freeze()
    await this.#announce(sources)
    const last = await this.#findLast(sources)
    const { written, fullMs } = await this.#writeAll(sources, last)
    // Remove stale objects from resumed runs now: once a manifest references a run, it is never cleaned
    // again.
    for (const [id, objects] of this.#resumed) await removeRun(store, id, objects)
    const groups = written.map(({ group }) => group)
    const isNew = new Set(written.map(({ run }) => run))
    const runs = groups.flatMap((group) => group.runs).filter((run) => verifies === 'all' || isNew.has(run))
    if (verifies !== 'none') await this.#verify(runs)
    await assertSound()
    const indexFiles = await this.#uploadIndexes(fullMs === this.#madeMs ? null : last)
    const keyCheck = codec.key?.check ?? null
    const keepMs = Math.ceil(this.#request.keepMs ?? 0)
    const made = { name: this.#name, madeMs: this.#madeMs, fullMs, keepMs, clusterId, nodeId, version }
    const [site] = this.#request.sites ?? []
    const origin = { ...(history && { history }), ...(site && { site }) }
    const manifest: Manifest = {
      ...made,
      ...origin,
      ...cut,
      verified: verifies,
      keyCheck,
      groups,
      ...(indexFiles.length > 0 && { indexFiles }),
    }
    // If the lease was lost, the new holder may have removed these runs.
    await this.#lease.renew()
    await this.#publish(manifest)
    return manifest
  }

  /** Keeps the written chunks for the next attempt, unless they are corrupt. */
  async giveUp(reason: unknown): Promise<void> {
    const { store, disk } = this.#world
    try {
      // Check the lease first: another node may already have resumed these runs.
      await this.#lease.renew()
      if (!(reason instanceof StorageError) || reason.name !== 'backupDamaged') {
        await this.#lease.release(this.#runs)
        return
      }
      // Remove every trace of this attempt, so that the next backup is full.
      await store.delete([manifestObject(this.#name)])
      await removeOtherKeyFiles(disk, null)
      for (const { id } of this.#runs) await removeRun(store, id, new Set())
      await this.#lease.release([])
    } catch {
      // If the store or the disk is unavailable, `reason` already reports it. The next attempt cleans up.
    }
  }

  async tidy(manifest: Manifest): Promise<BackupOutcome> {
    const { store, disk, clock } = this.#world
    const { keepMs, keepsBase, sites, clusterId } = this.#request
    this.#report('tidying')
    const outcome = { manifest, writtenBytes: this.#storedBytes }
    let removed: readonly string[] = []
    try {
      const last = describeLast(store.location, manifest, this.#keyFiles)
      if (this.#keyFailure === null) await writeLastBackup(disk, last)
      await removeOtherKeyFiles(disk, this.#keyFailure === null ? last : await readLastBackup(disk))
      // Expire only this history's backups, even if another cluster no longer exists.
      const own = this.#backups.filter((one) => (one.manifest?.clusterId ?? clusterId) === clusterId)
      const backups = [...own, { name: this.#name, madeMs: this.#madeMs, manifest }]
      const expired = keepMs === null ? [] : chooseExpired(backups, clock.wallMs(), keepMs, keepsBase, sites)
      await removeBackups(store, expired)
      removed = expired
      await removeGarbage(store, () => this.#lease.renew())
      await this.#lease.release([])
      const problem = this.#keyFailure === null ? null : toStorageError(this.#keyFailure)
      return { ...outcome, removed, problem }
    } catch (error) {
      return { ...outcome, removed, problem: toStorageError(error) }
    }
  }

  /** Records this attempt's runs in the lease, resuming those of an attempt that wrote no manifest. */
  async #announce(sources: readonly StateSource[]): Promise<void> {
    const named = new Set(this.#backups.flatMap(({ manifest }) => runIdsOf(manifest)))
    const isReadable = this.#backups.every(({ manifest }) => manifest !== null)
    const left = isReadable ? this.#lease.unfinished.filter(({ id }) => !named.has(id)) : []
    this.#runs = sources.map(({ group }) => {
      const found = left.find((run) => run.group === group)
      if (found !== undefined) this.#resumed.set(found.id, new Set())
      return found ?? { group, id: makeRunId(this.#world.random) }
    })
    await this.#lease.announce(this.#runs)
  }

  /** The backup that this one may extend incrementally. */
  async #findLast(sources: readonly StateSource[]): Promise<LastBackup | null> {
    const { store, disk, codec } = this.#world
    if (this.#request.isFull) return null
    const last = await readLastBackup(disk)
    if (last === null || last.location !== store.location) return null
    if (last.keyCheck !== (codec.key?.check ?? null)) return null
    const manifest = this.#backups.find(({ name }) => name === last.name)?.manifest ?? null
    const isSame =
      JSON.stringify(runIdsOf(manifest)) === JSON.stringify(last.groups.flatMap(({ runs }) => idsOf(runs)))
    const isComplete =
      last.groups.length === sources.length &&
      last.groups.every(({ group }, at) => sources[at]?.group === group)
    if (manifest?.clusterId !== this.#request.clusterId || !isSame || !isComplete) return null
    const runs = last.groups.map((group) => group.runs)
    return mayExtend(runs, this.#madeMs - last.fullMs) ? last : null
  }

  async #writeAll(
    sources: readonly StateSource[],
    last: LastBackup | null,
  ): Promise<{ readonly written: readonly Written[]; readonly fullMs: number }> {
    const written: Written[] = []
    try {
      for (const source of sources) written.push(await this.#writeOne(source, last))
      return { written, fullMs: last?.fullMs ?? this.#madeMs }
    } catch (error) {
      if (last === null || !(error instanceof KeyFileUnusable)) throw error
      // Start over with full runs. The incremental chunks written so far do not belong to them.
      for (const { id } of this.#runs) this.#resumed.set(id, new Set())
      return this.#writeAll(sources, null)
    }
  }

  /** Null if the tracked changes start at another state than that of `last`, or are so many that a scan is cheaper. */
  #changesSince(last: LastBackup | null, { group, changes }: StateSource): StateChanges | null {
    const manifest = this.#backups.find(({ name }) => name === last?.name)?.manifest
    const base = manifest?.groups.find((one) => one.group === group)
    return base !== undefined && changes?.sinceDigest === base.digest && changes.keys.size <= base.records
      ? changes
      : null
  }

  async #writeOne(source: StateSource, last: LastBackup | null): Promise<Written> {
    const { disk } = this.#world
    const { group, applied, digest } = source
    const known = last?.groups.find((candidate) => candidate.group === group)
    const before = known === undefined ? null : await KeyFileReader.open(disk, known.keys)
    const keys = await this.#createKeyFile(group)
    const run = this.#openRun(group)
    try {
      const yieldLoop = async (records: number): Promise<void> => {
        this.#records += records
        this.#report('writing')
        await this.#request.yieldLoop()
      }
      const parts = { source, run, before, keys, yieldLoop }
      const changes = this.#changesSince(last, source)
      const records = await (before && changes ? writeChanges(parts, before, changes) : writeGroup(parts))
      const made = await run.finish()
      if (made !== null && this.#resumed.has(made.id)) this.#resumed.set(made.id, run.objects)
      const runs = [...(known?.runs ?? []), ...(made === null ? [] : [made])]
      const encoded = Buffer.from(applied, 'latin1').toString('base64')
      return { group: { group, applied: encoded, digest, records, runs }, run: made }
    } finally {
      await run.abandon()
      await before?.close()
      const list = (await keys?.finish()) ?? null
      this.#keyFailure ??= keys?.failure ?? null
      if (list !== null) this.#keyFiles.set(group, list)
    }
  }

  /** A full backup, whose `base` is null, shares no file with earlier backups (see `lastGood`). */
  async #uploadIndexes(base: LastBackup | null): Promise<readonly StoredFile[]> {
    const { uploadIndexes, verifies, yieldLoop } = this.#request
    if (uploadIndexes === undefined) return []
    return uploadIndexes({
      ...this.#world,
      verifies,
      previous: indexFilesOf(this.#backups.find(({ name }) => name === base?.name)?.manifest ?? {}),
      nextRunId: () => makeRunId(this.#world.random),
      beforeChunk: () => this.#lease.renewIfDue().then(yieldLoop),
      onStored: (bytes) => {
        this.#storedBytes += bytes
        this.#report('writing')
      },
    })
  }

  #openRun(group: number): RunWriter {
    const { store, codec, chunkBytes } = this.#world
    const announced = this.#runs.find((run) => run.group === group)
    assert(announced !== undefined)
    return new RunWriter({
      store,
      codec,
      id: announced.id,
      isResumed: this.#resumed.has(announced.id),
      chunkBytes,
      beforeChunk: () => this.#lease.renewIfDue(),
      onStored: (bytes) => {
        this.#storedBytes += bytes
      },
    })
  }

  /** Removes the key files of failed attempts, each of which used its own file names. */
  async #removeOldKeyFiles(): Promise<void> {
    const { disk } = this.#world
    try {
      if (await disk.exists(BACKUP_DIRECTORY)) await removeOtherKeyFiles(disk, await readLastBackup(disk))
    } catch (error) {
      this.#keyFailure = error
    }
  }

  async #createKeyFile(group: number): Promise<KeyFileWriter | null> {
    const { disk } = this.#world
    const path = `${BACKUP_DIRECTORY}/${this.#name}-${group}`
    try {
      await assertFreeSpace(disk)
      await disk.makeDirectory(BACKUP_DIRECTORY)
      if (await disk.exists(path)) await disk.remove(path)
      return await KeyFileWriter.create(disk, path)
    } catch (error) {
      this.#keyFailure ??= error
      return null
    }
  }

  #verify(runs: readonly Run[]): Promise<void> {
    this.#report('verifying')
    return verifyRuns(this.#world, runs, async () => {
      await this.#lease.renewIfDue()
      await this.#request.yieldLoop()
    })
  }

  /** The response to the write may be lost, so reading the manifest back decides the outcome. */
  async #publish(manifest: Manifest): Promise<void> {
    const { store, codec } = this.#world
    const bytes = encodeManifest(manifest, codec.key)
    let failure: unknown = null
    try {
      await store.put(manifestObject(this.#name), bytes, { kind: 'ifAbsent' })
    } catch (error) {
      failure = error
    }
    const found = await readManifest(store, this.#name).catch((error: unknown) => {
      throw failure ?? error
    })
    assert(found.bytes.equals(bytes), 'another writer created a backup with this name')
  }

  #report(phase: BackupProgress['phase']): void {
    this.#request.onProgress({ phase, records: this.#records, storedBytes: this.#storedBytes })
  }
}

/**
 * Throws if the disk is too full for a key file. A key file is only an optimisation, and the space it takes could cause
 * client writes to be rejected.
 */
async function assertFreeSpace(disk: Disk): Promise<void> {
  const { freeBytes, totalBytes } = await disk.freeSpace()
  if (freeBytes >= totalBytes * FREE_SHARE_MIN) return
  throw storageError('diskFull', {
    message:
      'less than 10% of the disk is free: the backup index was not saved, so the next backup may be larger',
  })
}

function runIdsOf(manifest: Manifest | null): readonly string[] {
  return (manifest?.groups ?? []).flatMap(({ runs }) => idsOf(runs))
}

function idsOf(runs: readonly Run[]): readonly string[] {
  return runs.map(({ id }) => id)
}
