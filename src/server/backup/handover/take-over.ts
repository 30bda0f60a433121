/**
 * The start of a node with `restore-if-empty`: decides what to do with the data directory, and gives it the location's newest data
 * (docs/internals/design/handover.md#the-directory-at-startup).
 *
 * Failure model: the checks and the bulk of the restore come before the request for the lease, so a start that they refuse changes nothing
 * and does not disturb a running instance. After a later failure the lease expires, and that instance serves again.
 */

import { storageError } from '../../../base/errors/errors.ts'
import type { HistoryParent } from '../../../base/history-parent.ts'
import type { NodeId } from '../../../base/ids.ts'
import type { Disk } from '../../../env/disk.ts'
import { randomHex } from '../../../env/random.ts'
import { readIdentity, refuseUnlessEmpty } from '../../../storage/identity.ts'
import { Archive } from '../format/archive.ts'
import { manifestsOf } from '../format/retention-rules.ts'
import { linkGeneration } from '../format/succession.ts'
import { readWriter, type WriterRecord } from '../format/writer-record.ts'
import { JobLease } from '../lease/job-lease.ts'
import type { Takeover } from '../lease/takeover.ts'
import { doesHolderAnswer, type LeaseWorld, replacedError, WriterLease } from '../lease/writer-lease.ts'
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
    /** A process of a shared directory starts the node again, after its owner has ended. That is no deployment, so it displaces no live holder. */
    readonly isRestart?: boolean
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
    // A restart would not get the lease of a live holder, so it spares itself the restore.
    if (
      from === 'location' &&
      request.isRestart === true &&
      (await doesHolderAnswer({ ...world, store: source.store }))
    )
      throw replacedError(source.store)
    const history = from === 'replacement' ? null : chooseHistory(source, location, wanted)
    // With a watermark, the restore itself finds out whether the remaining objects reach it.
    const isChecked =
      from === 'location' && (history === null || (history !== wanted && !watermarkOf(location, history)))
    const loss = isChecked ? await findLoss(source, location) : null
    if (loss !== null) throw loss
    const beginsHistory = directory?.marker?.beginsHistory === true
    if (from === 'location' && history !== null)
      return restoreLocation(world, request, location, { history, beginsHistory })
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
  const lease = new WriterLease({ ...world, store }, marker.token)
  const isTaken = await lease.acquire({
    role: 'start',
    history: history ?? marker.restored?.history ?? family.at(-1)?.id ?? null,
    hasPassword: passwordRequirement(request, hadPassword),
    losesWrites: isReplacement,
    isWanted: (found) => found?.epoch === record?.epoch && found?.history === record?.history,
  })
  if (!isTaken) return null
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
    return { ...takeoverOf(request, lease), kind: 'holds' }
  })
}

/** `beginsHistory`: an earlier attempt of this start has found that the node cannot continue the archive. */
async function restoreLocation(
  world: StartWorld,
  request: StartRequest,
  location: Location,
  { history, beginsHistory }: { readonly history: string; readonly beginsHistory: boolean },
): Promise<Takeover> {
  const { source, nodeId, logSegmentBytes } = request
  const role = request.isRestart === true ? 'restart' : 'start'
  const { store } = source
  const plan = await planNewest(source, location, history, world.clock.wallMs())
  // A log continues only in a history that holders of the lease have written, and under the same key. Only the link of a new history settles
  // a choice among several.
  const isContinued =
    !beginsHistory &&
    watermarkOf(location, history) !== null &&
    location.candidates.length === 1 &&
    plan.manifest.keyCheck === (source.codec.key?.check ?? null)
  const head =
    isContinued && plan.replay ? await new Archive(source, history).header(plan.replay.point) : null
  const token = randomHex(world.random, 16)
  const lease = new WriterLease({ ...world, store }, token)
  const takeover = takeoverOf(request, lease)
  const hasPassword = passwordRequirement(request)
  return endOnFailure(lease, async () => {
    await world.replaceData(async (staging) => {
      const identity = await beginRestore(staging, nodeId)
      await writeMarker(staging.disk, { location: store.location, token })
      const restore = new StagedRestore(staging, request)
      try {
        await restore.restore(plan)
        await assertFit(store)
        await checkRestoredUsers(request, restore.state)
        if (head !== null) return await finishResume(staging, restore.state, nodeId, logSegmentBytes)
        const isWanted = (record: WriterRecord | null): boolean => {
          // An instance with a password may have taken the lease since the restore began.
          takeover.checkRecord(record)
          return true
        }
        if (!(await lease.acquire({ role, history, hasPassword, losesWrites: true, isWanted })))
          throw replacedError(store)
        // A previous holder that stopped during a backup would block this node's backups for minutes.
        const parent = await JobLease.revokeDuring(
          { ...world, store },
          restoreTail(world, request, restore, lease.record),
        )
        await writeParent(staging.disk, identity.clusterId as string, parent)
        await finishRestore(staging, restore.state, identity, logSegmentBytes)
      } finally {
        await restore.close()
      }
    })
    world.logger.info('restored the newest state', { beginsHistory: head === null })
    if (head === null) return { ...takeover, kind: 'holds' }
    return {
      ...takeover,
      kind: 'follows',
      head,
      hasHolder: location.record?.state !== 'released',
      role,
      hasPassword,
    }
  })
}

/** Restores what the previous holder stored last, and returns the parent link of the new history. */
async function restoreTail(
  { clock }: StartWorld,
  { source, wanted }: StartRequest,
  restore: StagedRestore,
  record: WriterRecord,
): Promise<HistoryParent> {
  if (record.history && record.watermark) await restore.seal(record.history, record.watermark)
  const location = await readLocation(source, record)
  const history = chooseHistory(source, location, wanted) as string
  await restore.restore(await planNewest(source, location, history, clock.wallMs()))
  return linkGeneration(location.family, history, clock.wallMs())
}

function takeoverOf(
  request: StartRequest,
  lease: WriterLease,
): Pick<Takeover, 'lease' | 'source' | 'checkRecord'> {
  return { lease, source: request.source, checkRecord: (record) => checkRecordedPassword(request, record) }
}

async function endOnFailure(lease: WriterLease, work: () => Promise<Takeover>): Promise<Takeover> {
  try {
    return await work()
  } catch (error) {
    lease.close()
    throw error
  }
}
