/**
 * Makes a backup: writes runs, reads them back, and only then the manifest that makes it exist
 * (docs/internals/formats/backup.md). Afterwards removes what is too old, and what no backup needs.
 *
 * Failure model: whatever fails, or crashes, before the manifest is written leaves the backups there were as
 * they were; the next attempt goes on with the pieces of this one. What fails afterwards is returned as a
 * problem: the backup exists.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { StorageError, storageError, toStorageError } from '../../base/errors.ts'
import type { Clock } from '../../env/clock.ts'
import type { Disk } from '../../env/disk.ts'
import type { ObjectStore } from '../../env/object-store.ts'
import type { Random } from '../../env/random.ts'
import type { ChunkCodec } from '../objects/chunk.ts'
import type { Run } from '../objects/run-records.ts'
import { RunWriter } from '../objects/run-writer.ts'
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
import { encodeManifest, type GroupBackup, type Manifest, type Verification } from './manifest.ts'
import { chooseExpired, mayExtend, type StoredBackup } from './retention.ts'
import { verifyRuns } from './verify-backup.ts'
import { type StateSource, writeGroup } from './write-group.ts'

/** Of the disk; with less, no list of keys is kept. */
const FREE_SHARE_MIN = 0.1

export type BackupWorld = {
  readonly store: ObjectStore
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
  readonly codec: ChunkCodec
  readonly pieceBytes?: number
}

export type BackupProgress = {
  readonly phase: 'writing' | 'verifying' | 'tidying'
  readonly records: number
  readonly storedBytes: number
}

export type BackupRequest = {
  /** Names whoever asks, for as long as its data directory lives. */
  readonly holder: string
  readonly clusterId: string
  readonly nodeId: string
  readonly version: string
  /** Everything anew, whatever is there. */
  readonly isFull: boolean
  readonly verifies: Verification
  /** Backups that are older are removed; null: none. */
  readonly keepMs: number | null
  /** Every group, ascending; what was acknowledged before the call is in it. */
  readonly freeze: () => Promise<readonly StateSource[]>
  /** Throws when the source has reported damage: what was read of it must not count. */
  readonly assertSound: () => Promise<void>
  /** After a few milliseconds of work; throws to end the job. */
  readonly giveWay: () => Promise<void>
  readonly onProgress: (progress: BackupProgress) => void
}

export type BackupOutcome = {
  readonly manifest: Manifest
  readonly writtenBytes: number
  /** Backups that were too old. */
  readonly removed: readonly string[]
  /** The backup is there and good; something behind it failed. */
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
  /** Of runs that an earlier attempt had begun: what belongs to them now. */
  readonly #resumed = new Map<string, ReadonlySet<string>>()
  readonly #keyFiles = new Map<number, KeyFile>()
  #keyFailure: unknown = null
  #records = 0
  #storedBytes = 0

  constructor(world: BackupWorld, request: BackupRequest, lease: JobLease) {
    this.#world = world
    this.#request = request
    this.#lease = lease
    this.#madeMs = world.clock.wallMs()
    this.#name = makeBackupName(this.#madeMs, world.random)
  }

  async make(): Promise<Manifest> {
    const { store, codec } = this.#world
    const { freeze, clusterId, nodeId, version, verifies, assertSound } = this.#request
    this.#backups = await listBackups(store)
    await this.#removeOldKeyFiles()
    const sources = await freeze()
    await this.#announce(sources)
    const last = await this.#findLast(sources)
    const { written, fullMs } = await this.#writeAll(sources, last)
    // Before a manifest names them: from then on nobody looks for what does not belong to them.
    for (const [id, objects] of this.#resumed) await removeRun(store, id, objects)
    const groups = written.map(({ group }) => group)
    const isNew = new Set(written.map(({ run }) => run))
    const runs = groups.flatMap((group) => group.runs).filter((run) => verifies === 'all' || isNew.has(run))
    if (verifies !== 'none') await this.#verify(runs)
    await assertSound()
    const keyCheck = codec.key?.check ?? null
    const made = { name: this.#name, madeMs: this.#madeMs, fullMs, clusterId, nodeId, version }
    const manifest: Manifest = { ...made, verified: verifies, keyCheck, groups }
    // Whoever has lost the lease may have lost runs too.
    await this.#lease.renew()
    await this.#publish(manifest)
    return manifest
  }

  /** What was written stays for the next attempt, unless it is damaged there. */
  async giveUp(reason: unknown): Promise<void> {
    const { store, disk } = this.#world
    try {
      // Somebody else may go on with these runs already.
      await this.#lease.renew()
      if (!(reason instanceof StorageError) || reason.name !== 'backupDamaged') {
        await this.#lease.release(this.#runs)
        return
      }
      // The next one is full, and finds nothing of this one.
      await store.delete([manifestObject(this.#name)])
      await removeOtherKeyFiles(disk, null)
      for (const { id } of this.#runs) await removeRun(store, id, new Set())
      await this.#lease.release([])
    } catch {
      // Where the store or the disk does not answer, `reason` says so, and the next attempt finds what is left.
    }
  }

  async tidy(manifest: Manifest): Promise<BackupOutcome> {
    const { store, disk, clock } = this.#world
    const { keepMs, clusterId } = this.#request
    this.#report('tidying')
    const outcome = { manifest, writtenBytes: this.#storedBytes }
    let removed: readonly string[] = []
    try {
      const last = describeLast(store.location, manifest, this.#keyFiles)
      if (this.#keyFailure === null) await writeLastBackup(disk, last)
      await removeOtherKeyFiles(disk, this.#keyFailure === null ? last : await readLastBackup(disk))
      // What another cluster has there, perhaps one that is no more, is not this one's to remove.
      const own = this.#backups.filter((one) => (one.manifest?.clusterId ?? clusterId) === clusterId)
      const backups = [...own, { name: this.#name, madeMs: this.#madeMs, manifest }]
      const expired = keepMs === null ? [] : chooseExpired(backups, clock.wallMs(), keepMs)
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

  /** Goes on with the runs of an attempt that did not get to its manifest. */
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

  /** The backup that this one may add to. */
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
    if (manifest === null || !isSame || !isComplete) return null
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
      // What was written of them so far does not belong to full ones.
      for (const { id } of this.#runs) this.#resumed.set(id, new Set())
      return this.#writeAll(sources, null)
    }
  }

  async #writeOne(source: StateSource, last: LastBackup | null): Promise<Written> {
    const { disk } = this.#world
    const { group, applied, digest } = source
    const known = last?.groups.find((candidate) => candidate.group === group)
    const before = known === undefined ? null : await KeyFileReader.open(disk, known.keys)
    const keys = await this.#createKeyFile(group)
    const run = this.#openRun(group)
    try {
      const giveWay = async (records: number): Promise<void> => {
        this.#records += records
        this.#report('writing')
        await this.#request.giveWay()
      }
      const records = await writeGroup({ source, run, before, keys, giveWay })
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

  #openRun(group: number): RunWriter {
    const { store, codec, pieceBytes } = this.#world
    const announced = this.#runs.find((run) => run.group === group)
    assert(announced !== undefined)
    return new RunWriter({
      store,
      codec,
      id: announced.id,
      isResumed: this.#resumed.has(announced.id),
      pieceBytes,
      beforePiece: () => this.#lease.renewIfDue(),
      onStored: (bytes) => {
        this.#storedBytes += bytes
      },
    })
  }

  /** Of attempts that failed, each under its own name. */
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
      await assertRoom(disk)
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
      await this.#request.giveWay()
    })
  }

  /** An answer may get lost: what counts is what can be read back. */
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
    assert(found.bytes.equals(bytes), 'a backup of this name was written by somebody else')
  }

  #report(phase: BackupProgress['phase']): void {
    this.#request.onProgress({ phase, records: this.#records, storedBytes: this.#storedBytes })
  }
}

/** The list saves work; the room it takes could cost clients their writes. */
async function assertRoom(disk: Disk): Promise<void> {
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
