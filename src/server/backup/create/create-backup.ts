/**
 * Creates a backup: checks the objects that it builds on, writes the runs, reads them back, and then writes the manifest that commits the backup
 * (docs/internals/formats/backup.md). Afterwards it removes expired backups and unreferenced runs.
 *
 * Failure model: a failure or crash before the manifest is written leaves existing backups unchanged, and the
 * next attempt reuses this attempt's chunks. A later failure is returned as `problem`, because the backup
 * exists.
 */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { StorageError, toStorageError } from '../../../base/errors/errors.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Disk } from '../../../env/disk.ts'
import type { ObjectStore } from '../../../env/object-store.ts'
import type { Random } from '../../../env/random.ts'
import { makeBackupName, makeRunId } from '../format/backup-name.ts'
import {
  listBackups,
  manifestObject,
  readManifest,
  removeBackups,
  removeGarbage,
  removeRun,
} from '../format/backup-objects.ts'
import { countToMerge, isCrowded } from '../format/chain-rules.ts'
import {
  encodeManifest,
  type GroupBackup,
  type HistoryStamp,
  indexFilesOf,
  type Manifest,
  referencedRuns,
  type Verification,
} from '../format/manifest.ts'
import type { ManifestCache } from '../format/manifest-cache.ts'
import {
  type Damage,
  damageOf,
  isRunDamaged,
  markDamaged,
  NO_PROOF,
  readMsOf,
  readProof,
  recordFindings,
  withFindings,
} from '../format/proof-record.ts'
import { chooseExpired, type StoredBackup } from '../format/retention-rules.ts'
import { JobLease, type UnfinishedRun } from '../lease/job-lease.ts'
import type { ChunkCodec } from '../objects/chunk.ts'
import { verifyRuns } from '../objects/run-reader.ts'
import type { Run } from '../objects/run-records.ts'
import { RunWriter, type RunWriterOptions } from '../objects/run-writer.ts'
import type { StoredFile } from '../objects/stored-file.ts'
import { checkBase, chooseBase } from './backup-base.ts'
import { type LastBackup, NewKeyFiles, readLastBackup } from './last-backup.ts'
import { mergeRuns } from './merge-runs.ts'
import { type GroupBase, type GroupOutput, hasKeyFile, writeChain } from './write-chain.ts'
import type { StateSource } from './write-group.ts'

export type BackupWorld = {
  readonly store: ObjectStore
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
  readonly codec: ChunkCodec
  readonly chunkBytes?: number
  readonly manifests?: ManifestCache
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
  /** See `Manifest.epoch`. */
  readonly epoch?: number | undefined
  readonly nodeId: string
  readonly version: string
  /** The date of the backup and of its name, if the state is that of an earlier time. Default: now. */
  readonly madeMs?: number
  /** Forces a full backup even if an incremental one is possible. */
  readonly isFull: boolean
  readonly verifies: Verification
  /** Leaves this node's key files alone, because they serve another location. */
  readonly keepsKeyFiles?: boolean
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
  /** Called before the manifest is written. Throws if the source has reported corruption, which invalidates the data read from it. */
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
  /** The groups whose whole state the backup read. */
  readonly scannedGroups: readonly number[]
  /** The damage that the backup found in the previous one. If there is any, the backup is full. */
  readonly damage: readonly Damage[]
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

class Attempt {
  readonly #world: BackupWorld
  readonly #request: BackupRequest
  readonly #lease: JobLease
  readonly #madeMs: number
  readonly #name: string
  readonly #keyFiles: NewKeyFiles | null
  #backups: readonly StoredBackup[] = []
  #proof = NO_PROOF
  #last: LastBackup | null = null
  #runs: readonly UnfinishedRun[] = []
  /** The runs that may have objects of an earlier attempt, and the objects that now belong to each. */
  readonly #resumed = new Map<string, ReadonlySet<string>>()
  readonly #begun = new Set<string>()
  readonly #scannedGroups = new Set<number>()
  readonly #damage: Damage[] = []
  /** The first error of a step that the backup can do without. */
  #problem: StorageError | null = null
  #records = 0
  #storedBytes = 0

  constructor(world: BackupWorld, request: BackupRequest, lease: JobLease) {
    this.#world = world
    this.#request = request
    this.#lease = lease
    this.#madeMs = request.madeMs ?? world.clock.wallMs()
    this.#name = makeBackupName(this.#madeMs, world.random)
    this.#keyFiles = request.keepsKeyFiles === true ? null : new NewKeyFiles(world.disk, this.#name)
  }

  async make(): Promise<Manifest> {
    const { store, disk, manifests } = this.#world
    const { freeze, verifies, assertSound } = this.#request
    this.#backups = await listBackups(store, manifests)
    this.#last = await readLastBackup(disk)
    await this.#keyFiles?.prepare(this.#last)
    const { sources, ...cut } = await freeze()
    await this.#announce(sources)
    const { base, groups } = await this.#writeAll(sources, await this.#findBase())
    // Remove stale objects from resumed runs now: once a manifest references a run, it is never cleaned
    // again.
    for (const [id, objects] of this.#resumed) await removeRun(store, id, objects)
    const inherited = new Set((base === null ? [] : referencedRuns(base)).map(({ id }) => id))
    const written = groups.flatMap(({ runs }) => runs).filter(({ id }) => !inherited.has(id))
    if (verifies !== 'none') await this.#verify(written)
    await assertSound()
    const indexFiles = await this.#uploadIndexes(base)
    const dated = (run: Run): Run => ({
      ...run,
      readMs: this.#readMsOf(run, inherited.has(run.id) ? base : null),
    })
    const manifest: Manifest = {
      ...this.#describe(base),
      ...cut,
      groups: groups.map((group) => ({ ...group, runs: group.runs.map(dated) })),
      ...(indexFiles.length > 0 && {
        indexFiles: indexFiles.map((one) => ({ ...one, run: dated(one.run) })),
      }),
    }
    // If the lease was lost, the new holder may have removed these runs.
    await this.#lease.renew()
    await this.#publish(manifest)
    return manifest
  }

  /** Keeps the written chunks for the next attempt, unless they are corrupt. */
  async giveUp(reason: unknown): Promise<void> {
    const { store } = this.#world
    try {
      // Check the lease first: another node may already have resumed these runs.
      await this.#lease.renew()
      if (!(reason instanceof StorageError) || reason.name !== 'backupDamaged') {
        await this.#lease.release(this.#runs)
        return
      }
      await store.delete([manifestObject(this.#name)])
      for (const { id } of this.#runs) await removeRun(store, id, new Set())
      await this.#lease.release([])
    } catch {
      // If the store is unavailable, `reason` already reports it. The next attempt cleans up.
    }
  }

  async tidy(manifest: Manifest): Promise<BackupOutcome> {
    const { store, clock, manifests } = this.#world
    const { keepMs, keepsBase, sites, clusterId } = this.#request
    this.#report('tidying')
    let removed: readonly string[] = []
    const keyFailure = (await this.#keyFiles?.commit(store.location, manifest)) ?? null
    if (keyFailure !== null) this.#problem ??= toStorageError(keyFailure)
    try {
      // Expire only this history's backups, even if another cluster no longer exists.
      const own = this.#backups.filter((one) => (one.manifest?.clusterId ?? clusterId) === clusterId)
      const backups = markDamaged([...own, { name: this.#name, madeMs: this.#madeMs, manifest }], this.#proof)
      const expired = keepMs === null ? [] : chooseExpired(backups, clock.wallMs(), keepMs, keepsBase, sites)
      await removeBackups(store, expired)
      removed = expired
      await removeGarbage(store, () => this.#lease.renew(), manifests)
      await this.#lease.release([])
    } catch (error) {
      this.#problem = toStorageError(error)
    }
    return {
      manifest,
      writtenBytes: this.#storedBytes,
      scannedGroups: [...this.#scannedGroups],
      damage: this.#damage,
      removed,
      problem: this.#problem,
    }
  }

  #describe(base: Manifest | null): Omit<Manifest, 'groups'> {
    const { clusterId, history, epoch, nodeId, version, verifies, keepMs, sites: [site] = [] } = this.#request
    return {
      name: this.#name,
      madeMs: this.#madeMs,
      fullMs: base?.fullMs ?? this.#madeMs,
      keepMs: Math.ceil(keepMs ?? 0),
      clusterId,
      nodeId,
      version,
      ...(history && { history }),
      ...(site && { site }),
      ...(epoch && { epoch }),
      verified: verifies,
      keyCheck: this.#keyCheck,
    }
  }

  get #keyCheck(): string | null {
    return this.#world.codec.key?.check ?? null
  }

  /** `owner` is the backup from which this one inherits the run, or null for a new run. */
  #readMsOf(run: Run, owner: Manifest | null): number {
    const { verifies } = this.#request
    if (owner !== null && verifies !== 'all') return readMsOf(run, owner, this.#proof, this.#madeMs)
    return verifies === 'none' ? 0 : this.#madeMs
  }

  /** Records this attempt's runs in the lease, resuming those of an attempt that wrote no manifest. */
  async #announce(sources: readonly StateSource[]): Promise<void> {
    const isReadable = this.#backups.every(({ manifest }) => manifest !== null)
    const isReferenced = (id: string): boolean =>
      this.#backups.some(({ manifest }) => manifest && referencedRuns(manifest).some((run) => run.id === id))
    const left = isReadable ? this.#lease.unfinished.filter(({ id }) => !isReferenced(id)) : []
    this.#runs = sources.map(({ group }) => {
      const found = left.find((run) => run.group === group)
      if (found !== undefined) this.#resumed.set(found.id, new Set())
      return found ?? { group, id: makeRunId(this.#world.random) }
    })
    await this.#lease.announce(this.#runs)
  }

  /** The backup that this one extends, or null for a full backup. */
  async #findBase(): Promise<Manifest | null> {
    const { isFull, clusterId, verifies } = this.#request
    const madeMs = this.#madeMs
    this.#proof = (await this.#optionally(readProof(this.#world.store))) ?? NO_PROOF
    const next = { clusterId, madeMs, keyCheck: this.#keyCheck }
    const base = isFull ? null : chooseBase(this.#backups, this.#proof, next)
    if (base === null) return null
    this.#report('verifying')
    const check = { readsAll: verifies === 'all', nowMs: madeMs, yieldLoop: () => this.#keepWorking() }
    const damage = await checkBase(this.#world, base, check)
    if (damage.length === 0) return base
    await this.#recordDamage(damage)
    return null
  }

  async #recordDamage(damage: readonly Damage[]): Promise<void> {
    this.#damage.push(...damage)
    this.#proof = withFindings(this.#proof, { damage })
    await this.#optionally(recordFindings(this.#world.store, { damage }, this.#world.manifests))
  }

  /** Starts over with full runs if it reads a damaged object of the base. */
  async #writeAll(
    sources: readonly StateSource[],
    base: Manifest | null,
  ): Promise<{ readonly base: Manifest | null; readonly groups: readonly GroupBackup[] }> {
    const groups: GroupBackup[] = []
    try {
      for (const source of sources) groups.push(await this.#writeOne(source, base))
      return { base, groups }
    } catch (error) {
      if (base === null) throw error
      await this.#recordDamage([damageOf(error, manifestObject(base.name), this.#madeMs)])
      return this.#writeAll(sources, null)
    }
  }

  async #writeOne(source: StateSource, manifest: Manifest | null): Promise<GroupBackup> {
    const { group, applied, digest } = source
    // A group that is newer than the base starts its chain with a full run.
    const saved = manifest?.groups.find((one) => one.group === group)
    const last = this.#last?.groups.find((one) => one.group === group)
    const base = manifest && saved ? { name: manifest.name, saved, last } : null
    const earlier = base === null ? [] : await this.#merge(base)
    const { id } = this.#runs.find((run) => run.group === group) ?? assert.fail('the run was not announced')
    const begin = (): GroupOutput => {
      // The chunks of an abandoned start are removed like those of an earlier attempt.
      if (this.#begun.has(id)) this.#resumed.set(id, new Set())
      this.#begun.add(id)
      return { run: this.#openRun(id), keys: this.#keyFiles?.create(group) ?? null }
    }
    const yieldLoop = async (records: number): Promise<void> => {
      this.#records += records
      this.#report('writing')
      await this.#keepWorking()
    }
    const written = await writeChain({ world: this.#world, source, begin, yieldLoop }, base)
    if (this.#resumed.has(id)) this.#resumed.set(id, written.objects)
    if (written.isScanned) this.#scannedGroups.add(group)
    const runs = written.run === null ? earlier : [...earlier, written.run]
    const encoded = Buffer.from(applied, 'latin1').toString('base64')
    return { group, applied: encoded, digest, records: written.records, runs }
  }

  /** Returns the base's runs, with the newest ones merged if that is due. */
  async #merge(base: GroupBase): Promise<readonly Run[]> {
    const { runs } = base.saved
    // A node that takes over the chain has to download it first, so it leaves the merge to its next backup if it can.
    const count = hasKeyFile(base) || isCrowded(runs) ? countToMerge(runs) : 0
    if (count === 0) return runs
    this.#report('writing')
    const writer = this.#openRun(makeRunId(this.#world.random))
    const merged = await this.#optionally(
      mergeRuns(this.#world, runs.slice(-count), writer, () => this.#keepWorking()),
    )
    return merged === null ? runs : [...runs.slice(0, -count), merged]
  }

  /** A full backup, whose `base` is null, shares no file with earlier backups (see `lastGood`). */
  async #uploadIndexes(base: Manifest | null): Promise<readonly StoredFile[]> {
    const { uploadIndexes, verifies } = this.#request
    if (uploadIndexes === undefined) return []
    return uploadIndexes({
      ...this.#world,
      verifies,
      previous: indexFilesOf(base ?? {}).filter(({ run }) => !isRunDamaged(this.#proof, run)),
      nextRunId: () => makeRunId(this.#world.random),
      beforeChunk: () => this.#keepWorking(),
      onStored: (bytes) => {
        this.#storedBytes += bytes
        this.#report('writing')
      },
    })
  }

  #openRun(id: string): RunWriter {
    const { store, codec, chunkBytes } = this.#world
    return new RunWriter({
      store,
      codec,
      id,
      isResumed: this.#resumed.has(id),
      chunkBytes,
      beforeChunk: () => this.#lease.renewIfDue(),
      onStored: (bytes) => {
        this.#storedBytes += bytes
      },
    })
  }

  #verify(runs: readonly Run[]): Promise<void> {
    this.#report('verifying')
    return verifyRuns(this.#world, runs, () => this.#keepWorking())
  }

  /** Keeps the lease and yields. Throws if the backup must end. */
  async #keepWorking(): Promise<void> {
    await this.#lease.renewIfDue()
    await this.#request.yieldLoop()
  }

  /**
   * Returns null, and notes the problem, if the store fails a step that the backup can do without. A cause that must end the backup,
   * such as a lost lease, fails its next step too.
   */
  async #optionally<Result>(step: Promise<Result>): Promise<Result | null> {
    try {
      return await step
    } catch (error) {
      if (!(error instanceof StorageError) || error.name === 'backupDamaged') throw error
      this.#problem ??= error
      return null
    }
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
