/**
 * Creates a node's data directory from a backup. The node bootstraps a new cluster with the old cluster's state
 * (docs/internals/formats/backup.md), and other nodes then join it.
 *
 * Failure model: until the last step, no node starts on the directory, and a second restore can reuse it.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { CONTROL_GROUP, makeGroupId, makeReplicaId, type NodeId } from '../../base/ids.ts'
import type { KeyValue } from '../../base/machine.ts'
import { decodeCatalog, encodeCatalog, type NodeRecord, refoundCatalog } from '../../cluster/catalog.ts'
import { CATALOG_KEY } from '../../cluster/cluster-machine.ts'
import type { Clock } from '../../env/clock.ts'
import type { Disk } from '../../env/disk.ts'
import type { EngineStore } from '../../env/engine.ts'
import type { Logger } from '../../env/logger.ts'
import type { Random } from '../../env/random.ts'
import { groupEngineName } from '../../replica/open-group.ts'
import { restoreGroup } from '../../replica/restore-group.ts'
import type { GroupBackup, Manifest } from '../../storage/backup/manifest.ts'
import { checkState, verifyState } from '../../storage/backup/verify-backup.ts'
import type { Identity } from '../../storage/identity.ts'
import { LOG_DIRECTORY, openSharedLog } from '../../storage/log/open-shared-log.ts'
import type { LogRecord, SharedLog } from '../../storage/log/shared-log.ts'
import { type RunSource, readState } from '../../storage/objects/run-reader.ts'
import { beginRestoredIdentity, finishRestoredIdentity } from '../../storage/restored-identity.ts'
import { makeMachines } from '../machines.ts'
import { appliedOf, refuseNewerBackup } from './saved-state.ts'

const FOUNDER = makeReplicaId(1)
const MEMBERS = { voters: [FOUNDER], votersOutgoing: [], learners: [], learnersNext: [] }
/** No commands are executed here. The state machines only map records to partitions. */
const ANY_VALUE_BYTES = 1

export type RestoreWorld = {
  readonly disk: Disk
  readonly engines: EngineStore
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
}

export type RestoreRequest = {
  readonly source: RunSource
  readonly manifest: Manifest
  /** Null generates a random ID. */
  readonly nodeId: NodeId | null
  readonly onProgress: (records: number) => void
  readonly logSegmentBytes?: number
}

export async function restoreNode(world: RestoreWorld, request: RestoreRequest): Promise<Identity> {
  const { disk, random } = world
  refuseNewerBackup(request.manifest)
  const identity = await beginRestoredIdentity(disk, random, request.nodeId, FOUNDER)
  await removeLeftovers(world)
  const logRecords: LogRecord[] = []
  for (const group of request.manifest.groups) {
    logRecords.push(...(await restoreOne(world, request, group, identity)))
  }
  await writeLog(world, request, logRecords)
  await finishRestoredIdentity(disk)
  return identity
}

async function removeLeftovers({ disk, engines }: RestoreWorld): Promise<void> {
  for (const name of await engines.list()) await engines.destroy(name)
  await disk.removeDirectory(LOG_DIRECTORY)
}

async function restoreOne(
  { engines }: RestoreWorld,
  { source, manifest, onProgress }: RestoreRequest,
  backup: GroupBackup,
  identity: Identity,
): Promise<readonly LogRecord[]> {
  const group = makeGroupId(backup.group)
  const { machine } = makeMachines(ANY_VALUE_BYTES).of(group)
  const partitionOf = (key: ByteString): number => machine.partitionOf(key)
  const applied = appliedOf(backup)
  const isControl = group === CONTROL_GROUP
  // The control state is modified while it is restored, so verify it beforehand.
  if (isControl) await verifyState(source, manifest, backup, partitionOf)
  const engine = await engines.open(groupEngineName(group))
  try {
    const saved = countRecords(readState(source, backup.runs), onProgress)
    const batches = isControl ? refound(saved, identity) : saved
    const restored = await restoreGroup(engine, { group, applied, members: MEMBERS, partitionOf, batches })
    if (!isControl) checkState(source, manifest, backup, restored)
    return restored.logRecords
  } finally {
    await engine.close()
  }
}

async function* countRecords(
  batches: AsyncIterable<readonly KeyValue[]>,
  onProgress: (records: number) => void,
): AsyncGenerator<readonly KeyValue[]> {
  let records = 0
  for await (const batch of batches) {
    yield batch
    records += batch.length
    onProgress(records)
  }
}

/** Rewrites the catalog without the nodes of the old cluster. */
async function* refound(
  batches: AsyncIterable<readonly KeyValue[]>,
  { clusterId, nodeId, directoryId }: Identity,
): AsyncGenerator<readonly KeyValue[]> {
  assert(clusterId !== null)
  // The node announces its real addresses at startup, like every member.
  const unknown = { host: '127.0.0.1', port: 0 }
  const founder: NodeRecord = {
    replicaId: FOUNDER,
    nodeId,
    joinToken: directoryId,
    peer: unknown,
    redis: unknown,
    http: null,
    processId: 0,
    leaving: null,
  }
  for await (const batch of batches) {
    yield batch.map(({ key, value }) =>
      key === CATALOG_KEY
        ? { key, value: encodeCatalog(refoundCatalog(decodeCatalog(value), clusterId, founder)) }
        : { key, value },
    )
  }
}

async function writeLog(
  world: RestoreWorld,
  { logSegmentBytes }: RestoreRequest,
  records: readonly LogRecord[],
): Promise<void> {
  const log = await openSharedLog({
    ...world,
    ...(logSegmentBytes === undefined ? {} : { segmentBytes: logSegmentBytes }),
  })
  try {
    await append(log, records)
  } finally {
    await log.close()
  }
}

function append(log: SharedLog, records: readonly LogRecord[]): Promise<void> {
  return new Promise((resolve, reject) => {
    log.append(records, (error) => (error === undefined ? resolve() : reject(error)))
  })
}
