/**
 * The operations on snapshots and restore jobs. The Milvus RPCs, `HOLDFAST.SNAPSHOT` and the library are thin layers over it.
 *
 * Failure model: rejects with `ChangeRefused` for a bad request, and otherwise with a `StorageError`.
 */

import { FIRST_BUCKET_SLOT, isBucketed } from '../../../base/buckets.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { hasReason } from '../../../base/errors/reasons.ts'
import { slotOf } from '../../../base/key-slot.ts'
import { placementOf } from '../../../state/tables/catalog/hash-tag.ts'
import { referenceCall } from '../../../state/tables/catalog/references.ts'
import { type Table, tableWithId } from '../../../state/tables/catalog/tables.ts'
import { countTasks, isActive } from '../../../state/tables/jobs/job.ts'
import { TABLE, worded } from '../../../state/tables/refusals/explain.ts'
import { shardId } from '../../../state/tables/shard/shard-records.ts'
import { parsePinnedHead, SnapshotStep } from '../../../state/tables/shard/snapshot-steps.ts'
import { replacedSnapshotName } from '../../../state/tables/snapshot/change-replacements.ts'
import type { TableDescriptor } from '../../../state/tables/snapshot/snapshot-state.ts'
import {
  isPinActive,
  isVisible,
  ownerIdOf,
  type QualifiedName,
  type RestoreJob,
  type RestoreSource,
  type TableSnapshot,
  type TableSnapshotState,
  visibleSnapshot,
} from '../../../state/tables/snapshot/snapshot-state.ts'
import type { SnapshotCalls, SnapshotRef, TableRef } from '../../tables/call/snapshot-calls.ts'
import type {
  GarbageReport,
  RestoreInfo,
  SnapshotDetails,
  SnapshotInfo,
} from '../../tables/call/snapshot-info.ts'
import { ChangeRefused } from '../../tables/catalog/table-catalog.ts'
import { OUTBOX_OMITTED } from '../restore/backup-tables.ts'
import { collectGarbage } from './collect-garbage.ts'
import {
  type Catalogs,
  checkName,
  checkSeconds,
  findSnapshot,
  invalid,
  liveTable,
  objectsMissing,
  ownerOf,
  requireSnapshot,
  snapshotsOf,
  tableNotFoundIn,
} from './find-snapshots.ts'
import { MissingSnapshots } from './missing-snapshots.ts'
import { findInBackup } from './restore-input.ts'
import { awaitedExport, exportProblem } from './restore-jobs.ts'
import { schemaMismatch } from './schema-differences.ts'
import { pinAtCut } from './shard-pins.ts'
import { type SnapshotContext, shardsOf } from './snapshot-context.ts'
import { folderOf } from './snapshot-folder.ts'
import {
  checkSnapshotKey,
  latestEpoch,
  readSnapshotManifest,
  snapshotDirectory,
} from './snapshot-manifest.ts'

const DESCRIPTION_CHARS_MAX = 1_024
const CREATE_ATTEMPTS_MAX = 8
const URL_CHARS_MAX = 2_048
const PIN_SECONDS_MAX = 30 * 86_400

export type RestoreOrigin =
  | ({ readonly kind: 'snapshot' } & SnapshotRef)
  | { readonly kind: 'url'; readonly url: string }
  | Extract<RestoreSource, { readonly kind: 'backup' }>

/** What a restore does if its target exists: fail, replace it if the schemas are equal, or replace it in any case. */
export const RESTORE_MODES = ['create', 'replace', 'replaceschema'] as const
export type RestoreMode = (typeof RESTORE_MODES)[number]

type ResolvedOrigin = Pick<RestoreJob, 'source' | 'sourceName'> & {
  readonly descriptor: TableDescriptor
}

export class SnapshotApi implements SnapshotCalls {
  readonly #context: SnapshotContext
  readonly #stopping: AbortSignal
  readonly #missing: MissingSnapshots

  constructor(context: SnapshotContext, stopping: AbortSignal) {
    this.#context = context
    this.#stopping = stopping
    this.#missing = new MissingSnapshots(context, stopping)
  }

  /** Resolves once every shard is pinned. From then on the snapshot is durable; the export follows in the background. */
  async create(ref: SnapshotRef, description: string, attempt = 1): Promise<SnapshotInfo> {
    const { catalog, router, stores, logger } = this.#context
    checkName('snapshot', ref.name)
    if (description.length > DESCRIPTION_CHARS_MAX)
      throw invalid(`a snapshot description is limited to ${DESCRIPTION_CHARS_MAX} characters`)
    const tables = await this.#context.tables.read()
    const table = liveTable(tables, ref)
    if (table === null) throw tableNotFoundIn(tables, ref)
    stores.assertWritable()
    const { id: tableId, shardCount } = table
    const id = await catalog.allocate({ kind: 'begin', name: ref.name, description, collectionId: tableId })
    const noCut = storageError('groupUnavailable', {
      message: `snapshot ${ref.name} was not created: its shards could not be captured at one consistent cut`,
      hint: 'Try again once every group has a responsive leader. holdfast status lists the groups.',
    })
    try {
      const shards = shardsOf({ collectionId: tableId, shardCount })
      const isConsistent = shardCount === 1 || (await pinAtCut(this.#context, shards, id, attempt - 1))
      // A shard keeps its first pin. The router pins the others, and waits for elections and slot moves.
      const pin = [SnapshotStep.pin, String(id)]
      const cuts = await Promise.all(shards.map((shard) => router.ask(shard, pin, true)))
      if (cuts.map(parsePinnedHead).includes(null))
        throw invalid(
          worded`snapshot ${ref.name} was not created: the ${TABLE} was dropped, or the request timed out`,
        )
      if (!isConsistent) throw noCut
      const catalogs = { tables, state: await catalog.change({ kind: 'capture', snapshot: id }) }
      return this.#info(catalogs, requireSnapshot(catalogs, { ...ref, name: String(id) }), ref)
    } catch (error) {
      catalog
        .change({ kind: 'abandon', snapshot: id })
        .catch((cause: unknown) =>
          logger.info('an incomplete snapshot is left to expire', { snapshot: id, error: cause }),
        )
      if (
        (error === noCut || hasReason(error, 'schemaChangedDuringSnapshot')) &&
        attempt < CREATE_ATTEMPTS_MAX
      )
        return this.create(ref, description, attempt + 1)
      throw error
    }
  }

  /** Lists the snapshots of one table, or of all tables if `ref` is null. */
  async list(ref: TableRef | null): Promise<readonly SnapshotInfo[]> {
    const catalogs = await this.#read()
    const snapshots = ref === null ? catalogs.state.snapshots.filter(isVisible) : snapshotsOf(catalogs, ref)
    await this.#missing.check(snapshots)
    return this.#infos(catalogs, snapshots)
  }

  /** All snapshots and jobs in this node's copy of the catalogs, which may be stale but needs no quorum. */
  known(): { readonly snapshots: readonly SnapshotInfo[]; readonly jobs: readonly RestoreInfo[] } {
    const state = this.#context.catalog.known
    const catalogs = { tables: this.#context.tables.known, state }
    const snapshots = state.snapshots.filter(isVisible)
    this.#missing.refresh(snapshots)
    return {
      snapshots: this.#infos(catalogs, snapshots),
      jobs: state.jobs.map((job) => this.#jobInfo(state, job)),
    }
  }

  async describe(ref: SnapshotRef): Promise<SnapshotDetails> {
    const catalogs = await this.#read()
    const snapshot = requireSnapshot(catalogs, ref)
    const { collection: table } = await this.#context.catalog.descriptor(snapshot.id)
    await this.#missing.check([snapshot])
    return {
      ...this.#info(catalogs, snapshot, ref),
      partitions: table.partitions.map(({ name }) => name),
    }
  }

  /** False if there was no such snapshot. */
  async drop(ref: SnapshotRef): Promise<boolean> {
    const snapshot = findSnapshot(await this.#read(), ref)
    if (snapshot !== null) await this.#context.catalog.change({ kind: 'drop', snapshot: snapshot.id })
    return snapshot !== null
  }

  /**
   * Returns the pin's id. A pin with a TTL of 0 never expires. Rejects if a pin could not keep the snapshot's objects from
   * being deleted.
   */
  async pin(ref: SnapshotRef, ttlSeconds: number): Promise<number> {
    checkSeconds('ttl_seconds', ttlSeconds, PIN_SECONDS_MAX)
    const snapshot = requireSnapshot(await this.#read(), ref)
    await this.#requireObjects(snapshot)
    const owner = this.#inheritedFrom(snapshot)
    if (owner !== null)
      throw invalid(
        `cannot pin snapshot ${snapshot.name}: its objects belong to cluster ${owner}, which can delete them; pin it there, or restore it and take a snapshot of the copy`,
      )
    return this.#context.catalog.allocate({
      kind: 'pin',
      snapshot: snapshot.id,
      ttlMs: ttlSeconds === 0 ? null : ttlSeconds * 1_000,
    })
  }

  /** False if there was no such pin. */
  async unpin(pin: number): Promise<boolean> {
    const { catalog } = this.#context
    const exists = (await catalog.read()).pins.some(({ id }) => id === pin)
    if (exists) await catalog.change({ kind: 'unpin', pin })
    return exists
  }

  /** Validates source and target, and returns the id of the new job. */
  async restore(origin: RestoreOrigin, target: TableRef, mode: RestoreMode = 'create'): Promise<number> {
    const { catalog, tables, stores } = this.#context
    checkName(TABLE, target.collection)
    const { descriptor, ...source } = await this.#resolve(origin)
    const live = mode === 'create' ? null : liveTable(await tables.read(), target)
    const { references } = descriptor
    const omitted = references && { omittedReferences: references }
    const job = { kind: 'restore', ...source, ...layoutOf(descriptor, live), ...omitted, target } as const
    if (live === null) return catalog.allocate(job)
    // The replaced rows become a snapshot.
    stores.assertWritable()
    const allowsSchemaChange = mode === 'replaceschema'
    const mismatch = allowsSchemaChange ? null : schemaMismatch(live, descriptor.collection)
    if (mismatch !== null) throw invalid(mismatch)
    return catalog.allocate({
      ...job,
      // The caller may have named an alias.
      target: { database: live.database, collection: live.name },
      replaces: { collectionId: live.id, allowsSchemaChange },
    })
  }

  async jobs(): Promise<readonly RestoreInfo[]> {
    const state = await this.#context.catalog.read()
    return state.jobs.map((job) => this.#jobInfo(state, job))
  }

  async job(id: number): Promise<RestoreInfo> {
    const state = await this.#context.catalog.read()
    const job = state.jobs.find((one) => one.id === id)
    if (job === undefined) throw new ChangeRefused('snapshotNotFound', { kind: 'restoreJobNotFound', id })
    return this.#jobInfo(state, job)
  }

  /** Maps each job ID to the table whose snapshot the job restores, if the snapshot and the table still exist. */
  async sourcesOfJobs(): Promise<ReadonlyMap<number, QualifiedName>> {
    const { state, tables } = await this.#read()
    const sources = new Map<number, QualifiedName>()
    for (const { id, source } of state.jobs) {
      const snapshot = state.snapshots.find((one) => source.kind === 'snapshot' && one.id === source.snapshot)
      const found = snapshot === undefined ? null : tableWithId(tables, ownerIdOf(snapshot))
      if (found !== null) sources.set(id, { database: found.database, collection: found.name })
    }
    return sources
  }

  async cancel(id: number): Promise<RestoreInfo> {
    await this.job(id)
    await this.#context.catalog.change({ kind: 'updateJob', job: id, update: { kind: 'cancel' } })
    const job = await this.job(id)
    if (job.state !== 'Completed') return job
    const remedy =
      job.replacedSnapshot === undefined
        ? worded`drop ${TABLE} ${job.collection}`
        : `restore snapshot ${job.replacedSnapshot}`
    throw invalid(worded`restore job ${id} has already completed; ${remedy} instead`)
  }

  async collectGarbage(isDryRun: boolean): Promise<GarbageReport> {
    return collectGarbage(this.#context, isDryRun, this.#stopping)
  }

  async #resolve(origin: RestoreOrigin): Promise<ResolvedOrigin> {
    const { stores, catalog } = this.#context
    if (origin.kind === 'snapshot') {
      const snapshot = requireSnapshot(await this.#read(), origin)
      stores.requireUrl()
      // Check only inherited snapshots. If this cluster created the snapshot, missing objects are corruption, which the job
      // reports and alerts on.
      if (this.#inheritedFrom(snapshot) !== null) await this.#requireObjects(snapshot)
      return this.#ownSnapshot(snapshot)
    }
    if (origin.url.length > URL_CHARS_MAX)
      throw invalid(`a store URL is limited to ${URL_CHARS_MAX} characters`)
    return stores.using(origin.url, this.#stopping, async (source) => {
      if (origin.kind === 'backup') {
        const { descriptor } = await findInBackup(source, origin)
        return { source: origin, sourceName: origin.backup, descriptor }
      }
      const epoch = await latestEpoch(source.store)
      const stored = await readSnapshotManifest(source.store, epoch, null)
      checkSnapshotKey(stored, source.codec.key)
      const { manifest, digest } = stored
      // Treat the URL of one of this cluster's snapshots like its name, so that the restore protects the snapshot from being
      // dropped.
      const own = visibleSnapshot(await catalog.read(), manifest.id)
      if (own !== null && this.#urlOf(own) === origin.url) return this.#ownSnapshot(own)
      return {
        source: { ...origin, epoch, digest },
        sourceName: manifest.name,
        descriptor: manifest.descriptor,
      }
    })
  }

  async #ownSnapshot({ id, name }: TableSnapshot): Promise<ResolvedOrigin> {
    const descriptor = await this.#context.catalog.descriptor(id)
    return { source: { kind: 'snapshot', snapshot: id }, sourceName: name, descriptor }
  }

  async #requireObjects(snapshot: TableSnapshot): Promise<void> {
    await this.#missing.check([snapshot])
    if (this.#missing.has(snapshot.id))
      throw objectsMissing({ name: snapshot.name, url: this.#urlOf(snapshot) })
  }

  #inheritedFrom({ exported }: TableSnapshot): string | null {
    const { options, catalog, stores } = this.#context
    // No other cluster uses a store in the data directory, so none can delete its objects.
    if (exported === null || options.store === null) return null
    return exported.clusterId === folderOf(catalog.known, stores.clusterId) ? null : exported.clusterId
  }

  async #read(): Promise<Catalogs> {
    const tables = await this.#context.tables.read()
    return { tables, state: await this.#context.catalog.read() }
  }

  #urlOf({ id, exported }: TableSnapshot): string {
    const { stores, catalog } = this.#context
    return stores.urlOf(
      snapshotDirectory(exported?.clusterId ?? folderOf(catalog.known, stores.clusterId), id),
    )
  }

  #infos(catalogs: Catalogs, snapshots: readonly TableSnapshot[]): readonly SnapshotInfo[] {
    return snapshots.flatMap((snapshot) => {
      const owner = ownerOf(catalogs.tables, snapshot)
      return owner === null ? [] : [this.#info(catalogs, snapshot, owner)]
    })
  }

  #info({ tables, state }: Catalogs, snapshot: TableSnapshot, requested: QualifiedName): SnapshotInfo {
    const { clock, options } = this.#context
    const { id, name, description, progress, createdMs, exported, dropped } = snapshot
    const { database, collection: table } = ownerOf(tables, snapshot) ?? requested
    const exportedState = this.#missing.has(id) ? 'MISSING' : 'COMMITTED'
    const pins = state.pins.filter((pin) => pin.snapshot === id && isPinActive(pin, clock.wallMs()))
    return {
      id,
      name,
      description,
      database,
      collection: table,
      state: exported === null ? 'PENDING' : exportedState,
      inheritedFrom: this.#inheritedFrom(snapshot),
      progress,
      problem: exportProblem(state, id),
      createdMs,
      storedBytes: exported?.storedBytes ?? null,
      url: this.#urlOf(snapshot),
      pins: pins.map((pin) => ({ id: pin.id, expiresMs: pin.expiresMs })),
      expiresMs: dropped === null ? null : dropped.atMs + options.keepDroppedMs,
    }
  }

  #jobInfo(snapshots: TableSnapshotState, job: RestoreJob): RestoreInfo {
    const { id, sourceName, target, state, progress, startedMs, endedMs } = job
    const reason = isActive(job) ? (awaitedExport(snapshots, job)?.problem ?? '') : job.reason
    const elapsedMs = Math.max(1, (endedMs ?? this.#context.clock.wallMs()) - startedMs)
    return {
      id,
      source: sourceName,
      ...target,
      state,
      progress,
      reason,
      tasks: countTasks(job),
      startedMs,
      elapsedMs,
      ...warningOf(job),
      ...(state === 'Completed' && job.replaces && { replacedSnapshot: replacedSnapshotName(job) }),
    }
  }
}

/** Names the parts of the source that the job does not copy. */
function warningOf({
  source,
  collectionId: tableId,
  target,
  omittedReferences,
}: RestoreJob): Pick<RestoreInfo, 'warning'> {
  const calls = omittedReferences?.map((rule) => referenceCall('addReference', target.collection, rule))
  const warnings = [
    ...(source.kind === 'backup' && isBucketed(tableId) ? [OUTBOX_OMITTED] : []),
    ...(calls
      ? [
          `the restored table '${target.collection}' has no references, because its rows may lack their parents; to check the rows and enforce the references again, call ${calls.join(' and ')}.`,
        ]
      : []),
  ]
  return warnings.length === 0 ? {} : { warning: warnings.join(' Also, ') }
}

/** `live` is the table that the restore replaces, if any. */
function layoutOf(
  { collection: table }: TableDescriptor,
  live: Table | null,
): { readonly shardCount: number; readonly slot?: number } {
  if (isBucketed(table.id)) return { shardCount: table.shardCount, slot: FIRST_BUCKET_SLOT }
  // The same slot keeps the table in the group of the keys and tables that its transactions use.
  const inherited = live?.shardCount === 1 && { slot: slotOf(shardId({ collection: live.id, number: 0 })) }
  return {
    shardCount: table.shardCount,
    ...inherited,
    ...placementOf(table.properties, table.shardCount),
  }
}
