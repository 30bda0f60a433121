/**
 * The start of a node with `restore-if-empty`: gives the data directory the location's newest data, and takes the writer's lease
 * (docs/internals/design/handover.md).
 *
 * Failure model: the checks and the bulk of the restore come before the request for the lease, so a start that they refuse changes nothing
 * and does not disturb a running instance. After a later failure the lease expires, and the next start begins again.
 */

import { storageError } from '../../../base/errors/errors.ts'
import type { HistoryParent } from '../../../base/history-parent.ts'
import type { NodeId } from '../../../base/ids.ts'
import type { Disk } from '../../../env/disk.ts'
import { randomHex } from '../../../env/random.ts'
import { readIdentity, refuseUnlessEmpty } from '../../../storage/identity.ts'
import { manifestsOf } from '../format/retention-rules.ts'
import { linkGeneration } from '../format/succession.ts'
import { readWriter, type WriterRecord } from '../format/writer-record.ts'
import { JobLease } from '../lease/job-lease.ts'
import { type LeaseWorld, type Takeover, WriterLease } from '../lease/writer-lease.ts'
import { type DirectoryMarker, readMarker, wasLastHolder, writeMarker } from '../restore/directory-marker.ts'
import {
  chooseHistory,
  findLoss,
  type Location,
  MANUAL,
  planNewest,
  readLocation,
  watermarkOf,
} from '../restore/newest-state.ts'
import { beginRestore, finishRestore, finishResume, type RestoreWorld } from '../restore/restore-node.ts'
import { readHistoryId, writeParent } from '../service/backup-history-owner.ts'
import { assertFit } from '../service/backup-service.ts'
import { type RestoreInput, StagedRestore } from './staged-restore.ts'
import {
  checkKeptDirectory,
  checkRecordedPassword,
  checkRestoredUsers,
  passwordRequirement,
  type StartSecrets,
} from './start-secrets.ts'

/** The restore asks for the lease once it is at most this many archive objects behind, or after `CATCH_UPS_MAX` attempts to get there. */
const LAG_OBJECTS_MAX = 2
const CATCH_UPS_MAX = 8

export type StartWorld = Omit<LeaseWorld, 'store'> & {
  /** The data directory. */
  readonly disk: Disk
  /** Runs `fill` on an empty directory, which then replaces the data directory. Existing data is quarantined. */
  readonly replaceData: (fill: (staging: RestoreWorld) => Promise<void>) => Promise<void>
}

export type StartRequest = RestoreInput &
  StartSecrets & {
    readonly nodeId: NodeId | null
    /** The value of `restore-cluster`. */
    readonly wanted: string | null
    readonly logSegmentBytes?: number
  }

/** `replacement`: the directory's data replaces that of the location, as the operator has asked. */
type Source = 'directory' | 'replacement' | 'location'

type Directory = {
  readonly clusterId: string
  readonly history: string
  readonly marker: DirectoryMarker | null
  /** Whether a node has run on it since it was created. */
  readonly wasStarted: boolean
}

export async function takeOver(world: StartWorld, request: StartRequest): Promise<Takeover> {
  const { source, wanted } = request
  const directory = await readDirectory(world.disk, source.store.location)
  for (;;) {
    const { record } = await readWriter(source.store)
    checkRecordedPassword(request, record)
    const location = await readLocation(source, record)
    const from = directory === null ? 'location' : chooseSource(request, location, directory)
    const history = from === 'replacement' ? null : chooseHistory(source, location, wanted)
    // With a watermark, the restore itself finds out whether the remaining objects reach it.
    const isChecked =
      from === 'location' && (history === null || (history !== wanted && !watermarkOf(location, history)))
    const loss = isChecked ? await findLoss(source, location) : null
    if (loss !== null) throw loss
    if (from === 'location' && history !== null) return restoreLocation(world, request, location, history)
    const takeover = await keepDirectory(world, request, location, directory, history, from === 'replacement')
    if (takeover !== null) return takeover
  }
}

/** Null if the directory is empty. */
async function readDirectory(disk: Disk, location: string): Promise<Directory | null> {
  const identity = await readIdentity(disk)
  if (identity === null) {
    await refuseUnlessEmpty(disk)
    return null
  }
  const clusterId = identity.clusterId ?? ''
  return {
    clusterId,
    history: await readHistoryId(disk, clusterId),
    marker: await readMarker(disk, location),
    wasStarted: identity.incarnation > 1,
  }
}

/** Decides whether a directory that holds data is served. Throws if only the operator can know. */
function chooseSource({ source, wanted }: StartRequest, location: Location, directory: Directory): Source {
  const { record, backups, candidates } = location
  const { clusterId, history, marker } = directory
  const wasHolder = wasLastHolder(marker, record)
  const isStored = [clusterId, history].some(
    (id) => id === record?.history || manifestsOf(backups, id).length > 0,
  )
  const isFreshRestore = !directory.wasStarted && marker?.restored?.epoch === (record?.epoch ?? 0)
  if (isFreshRestore || (wasHolder && marker?.restored !== undefined)) return 'replacement'
  const isForeign = !isStored && (marker === null || marker.restored !== undefined)
  if (isForeign && wanted === clusterId) return 'replacement'
  const newest = chooseHistory(source, location, wanted)
  if (newest === null) return 'directory'
  // Without the lease, only the node's comparison of its log with the archive can tell whether the directory is up to date.
  if (newest !== record?.history && newest === history) return 'directory'
  if (wasHolder && newest === record?.history && candidates.length === 1) return 'directory'
  if (!isForeign) return 'location'
  const { location: url } = source.store
  throw storageError('invalidConfiguration', {
    message: marker?.restored
      ? `the data directory was restored from ${url}, but a node has started on one of them since`
      : `the data directory belongs to cluster ${clusterId}, but ${url} has the data of ${newest}`,
    hint: `To serve the location's data, start on an empty directory; a build step must not call open() on it. To replace that data with the directory's, set restore-cluster ${clusterId}. See ${MANUAL}#when-a-start-is-refused.`,
  })
}

/** Takes the lease for the directory as it is. Returns null if the location has changed meanwhile, which may make the directory stale. */
async function keepDirectory(
  world: StartWorld,
  request: StartRequest,
  { record, backups, family }: Location,
  directory: Directory | null,
  history: string | null,
  isReplacement: boolean,
): Promise<Takeover | null> {
  const { source } = request
  const { store } = source
  const newest = history ?? record?.history ?? family.at(-1)?.id
  const newestBackup = newest === undefined ? undefined : manifestsOf(backups, newest).at(-1)
  const hadPassword = await checkKeptDirectory(request, world.disk, newestBackup)
  await assertFit(store)
  const known = directory?.marker ?? null
  const marker: DirectoryMarker = {
    location: store.location,
    token: randomHex(world.random, 16),
    ...(record !== null && wasLastHolder(known, record) && { previousToken: record.directory }),
    ...(known?.restored && { restored: known.restored }),
  }
  await writeMarker(world.disk, marker)
  const lease = await WriterLease.acquire(
    { ...world, store },
    {
      directory: marker.token,
      history: history ?? marker.restored?.history ?? family.at(-1)?.id ?? null,
      hasPassword: passwordRequirement(request, hadPassword),
      isWanted: (found) => found?.epoch === record?.epoch && found?.history === record?.history,
    },
  )
  if (lease === null) return null
  return endOnFailure(lease, async () => {
    await JobLease.revoke({ ...world, store })
    if (directory === null)
      world.logger.warning('the location has no backup; starting empty', { location: store.location })
    else if (isReplacement) {
      // Read the location again, because the previous holder has stored its last writes since.
      const replaced = await readLocation(source, lease.previous)
      const parent = marker.restored?.history ?? replaced.candidates[0]
      if (parent !== undefined)
        await writeParent(
          world.disk,
          directory.clusterId,
          linkGeneration(replaced.family, parent, world.clock.wallMs()),
        )
      await writeMarker(world.disk, { location: marker.location, token: marker.token })
      world.logger.warning("the data directory replaces the location's data", { location: store.location })
    }
    const hasCrashed = (lease.previous?.history ?? null) !== null && lease.previous?.state !== 'released'
    return { lease, isStored: false, mayHaveLostIds: isReplacement || hasCrashed }
  })
}

async function restoreLocation(
  world: StartWorld,
  request: StartRequest,
  location: Location,
  history: string,
): Promise<Takeover> {
  const { source, nodeId } = request
  const { store } = source
  const plan = await planNewest(source, location, history, world.clock.wallMs())
  const token = randomHex(world.random, 16)
  const result: { lease?: WriterLease; isResumed?: boolean } = {}
  try {
    await world.replaceData(async (staging) => {
      const identity = await beginRestore(staging, nodeId)
      await writeMarker(staging.disk, { location: store.location, token })
      const restore = new StagedRestore(staging, request)
      try {
        await restore.restore(plan)
        await assertFit(store)
        for (let attempt = 0; attempt < CATCH_UPS_MAX; attempt++) {
          // Whatever is flushed now need not be flushed while writes are paused.
          for (const [, engine] of await restore.state.flush()) await engine.persist()
          if ((await restore.catchUp()) <= LAG_OBJECTS_MAX) break
        }
        await checkRestoredUsers(request, restore.state)
        const isWanted = (record: WriterRecord | null): boolean => {
          // An instance with a password may have taken the lease since the restore began.
          checkRecordedPassword(request, record)
          return true
        }
        const wanted = { directory: token, history, hasPassword: passwordRequirement(request), isWanted }
        result.lease = (await WriterLease.acquire({ ...world, store }, wanted)) as WriterLease
        // A previous holder that stopped during a backup would block this node's backups for minutes.
        const [parent] = await Promise.all([
          restoreTail(world, request, restore, { ...location, record: result.lease.record }),
          JobLease.revoke({ ...world, store }),
        ])
        result.isResumed = parent === null
        if (parent === null)
          return await finishResume(staging, restore.state, nodeId, request.logSegmentBytes)
        await writeParent(staging.disk, identity.clusterId as string, parent)
        await finishRestore(staging, restore.state, identity, request.logSegmentBytes)
      } finally {
        await restore.close()
      }
    })
  } catch (error) {
    result.lease?.end()
    throw error
  }
  const lease = result.lease as WriterLease
  const isResumed = result.isResumed === true
  world.logger.info('restored the newest state', { epoch: lease.record.epoch, beginsHistory: !isResumed })
  return { lease, isStored: isResumed, mayHaveLostIds: !isResumed || lease.previous?.state !== 'released' }
}

/**
 * Restores what the previous holder stored last. Returns null if the node can continue the history, as after a restart. Otherwise it
 * returns the parent link of a new one.
 */
async function restoreTail(
  { clock }: StartWorld,
  { source, wanted }: StartRequest,
  restore: StagedRestore,
  { record, candidates }: Location & { readonly record: WriterRecord },
): Promise<HistoryParent | null> {
  const seal = record.history && record.watermark && (await restore.seal(record.history, record.watermark))
  // The log can continue only at the end of the archive, and under the same key.
  const isResumable = (): boolean =>
    !!seal && restore.point?.hash === seal.hash && seal.keyCheck === (source.codec.key?.check ?? null)
  if (seal && candidates.length === 1 && (await restore.follow(seal)) && isResumable()) return null
  const location = await readLocation(source, record)
  const history = chooseHistory(source, location, wanted) as string
  await restore.restore(await planNewest(source, location, history, clock.wallMs()))
  // Only the link of a new history settles a choice among several.
  return location.candidates.length === 1 && isResumable()
    ? null
    : linkGeneration(location.family, history, clock.wallMs())
}

async function endOnFailure(lease: WriterLease, work: () => Promise<Takeover>): Promise<Takeover> {
  try {
    return await work()
  } catch (error) {
    lease.end()
    throw error
  }
}
