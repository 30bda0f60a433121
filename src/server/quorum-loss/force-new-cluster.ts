/**
 * Forces a new cluster from one node of a cluster that has permanently lost its quorum
 * (docs/operations/quorum-loss.md).
 *
 * One WAL append makes the node the only member of all its groups. Its uncommitted entries then commit, and entries
 * that it never received are lost. The cluster ID is changed first, so that no node of the old cluster can connect.
 * After a crash between the two steps, the node refuses to start until the procedure is repeated.
 *
 * It works on the data directory of a stopped node.
 */
import { storageError } from '../../base/errors/errors.ts'
import { CONTROL_GROUP, type GroupId, type ReplicaId } from '../../base/ids.ts'
import { type Entry, EntryKind, type LogIndex, type LogPosition } from '../../base/log-entry.ts'
import type { Catalog } from '../../cluster/catalog.ts'
import { CATALOG_KEY } from '../../cluster/cluster-machine.ts'
import type { Rebootstrap } from '../../cluster/members.ts'
import { groupsOf } from '../../cluster/replicas.ts'
import type { Clock } from '../../env/clock.ts'
import type { Disk } from '../../env/disk.ts'
import type { Engine, EngineStore } from '../../env/engine.ts'
import type { Logger } from '../../env/logger.ts'
import type { Random } from '../../env/random.ts'
import { isVoter } from '../../raft/membership.ts'
import { decodeMembership, encodeMembership } from '../../raft/membership-codec.ts'
import { encodePayload, payloadTimeMs, payloadVersion } from '../../replica/entry-payload.ts'
import {
  covers,
  droppedEngineName,
  emptyApplied,
  groupEngineName,
  groupOfEngine,
  lastMembership,
  readApplied,
} from '../../replica/open-group.ts'
import {
  APPLIED_KEY,
  type AppliedRecord,
  encodeApplied,
  makeEngineKeys,
} from '../../replica/state/engine-records.ts'
import { drawClusterId, readIdentity, writeIdentity } from '../../storage/identity.ts'
import { openSharedLog } from '../../storage/log/open-shared-log.ts'
import type { LogRecord, RecoveredGroup, SharedLog } from '../../storage/log/shared-log.ts'
import { predictCatalog } from '../control/predict-catalog.ts'
import { refuseLostLog } from '../lost-log.ts'
import { makeMachines, newestVersionOf } from '../machines.ts'

export type SurvivorWorld = {
  readonly disk: Disk
  readonly engines: EngineStore
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
}

export type Survivor = {
  readonly nodeId: string
  readonly clusterId: string
  /** How far the node's log reaches in each group. */
  readonly groups: readonly SurvivingGroup[]
  /** The number of slot moves in progress. */
  readonly moves: number
}

export type SurvivingGroup = {
  readonly group: GroupId
  readonly last: LogPosition
  /** The time of the last command, in milliseconds since the Unix epoch. Null if the log holds none. */
  readonly lastMs: number | null
}

/** No data commands are executed here, so the value limit does not matter. */
const ANY_VALUE_BYTES = 1

/** A group's log and its engine's applied record. */
type Whole = { readonly found: RecoveredGroup; readonly applied: AppliedRecord | null }

/**
 * Passes a summary of the node's data to `confirm`, and then forces the new cluster. Returns its ID, or null if the
 * caller did not confirm, in which case nothing was changed.
 */
export async function forceNewCluster(
  world: SurvivorWorld,
  confirm: (survivor: Survivor) => boolean,
  logSegmentBytes?: number,
): Promise<string | null> {
  const identity = await readIdentity(world.disk)
  if (identity === null || identity.replicaId === null || identity.clusterId === null)
    throw refusal('the data directory does not belong to a cluster member')
  await refuseLostLog(world.disk, identity)
  const { replicaId, clusterId, nodeId } = identity
  const log = await openSharedLog({
    ...world,
    ...(logSegmentBytes === undefined ? {} : { segmentBytes: logSegmentBytes }),
  })
  try {
    const groups = await readWhole(world, log)
    const catalog = await readCatalog(world, groups, replicaId)
    if (log.losses.length > 0) await refuseHiddenGroups(world, groups, catalog, replicaId)
    const known = groups.map(({ found }) => describe(found))
    if (!confirm({ nodeId, clusterId, groups: known, moves: catalog.moves.length })) return null
    const next = { ...identity, clusterId: drawClusterId(world.random) }
    const records = rewrite(groups, next.clusterId, replicaId)
    await writeIdentity(world.disk, next)
    await carryOut(world, log, groups, records, replicaId).catch((cause: unknown) => {
      throw storageError('storageNeedsOperator', {
        message: `the node has left its old cluster, but recovery is incomplete: ${String(cause)}`,
        cause,
        hint: `Run it again with --cluster ${next.clusterId}. Until then the node does not start.`,
      })
    })
    return next.clusterId
  } finally {
    await log.close()
  }
}

/** Throws if any of the node's data is missing, because no peer could supply it. */
async function readWhole({ engines }: SurvivorWorld, log: SharedLog): Promise<readonly Whole[]> {
  const groups: Whole[] = []
  const names = await engines.list()
  const recovered = log.takeRecovered()
  if (!recovered.some(({ group }) => group === CONTROL_GROUP)) throw refusal('its WAL has lost records')
  for (const found of recovered) {
    const { group } = found
    if (found.corruption !== null)
      throw refusal(`its log of group ${group} is corrupt: ${found.corruption.detail}`)
    if (names.includes(droppedEngineName(group))) throw unfinished(group)
    // Check first, because opening a missing engine would create it.
    if (!names.includes(groupEngineName(group))) throw refusal(`the engine of group ${group} is missing`)
    const applied = await withEngine(engines, group, readApplied)
    if ((applied?.position.index ?? 0) < found.base.index)
      throw refusal(`the engine of group ${group} is behind its log, as during an unfinished repair`)
    if (applied !== null && !covers(found, applied.position)) throw unfinished(group)
    refuseNewerVersion({ found, applied })
    groups.push({ found, applied })
  }
  return groups
}

/** Checks the whole log, because its uncommitted entries will commit too. */
function refuseNewerVersion({ found: { group, entries }, applied }: Whole): void {
  const logged = entries.map(({ kind, payload }) =>
    kind === EntryKind.command ? payloadVersion(payload) : null,
  )
  const version = logged.reduce<number>((most, one) => Math.max(most, one ?? 0), 0)
  if (Math.max(version, applied?.machineVersion ?? 0) <= newestVersionOf(group)) return
  throw storageError('newerFormat', {
    message: `cannot force a new cluster from this node: group ${group} uses an unsupported state machine version`,
  })
}

/** The catalog at the end of the log. Throws if the node is not a voter of every established data group. */
async function readCatalog(
  { engines }: SurvivorWorld,
  groups: readonly Whole[],
  self: ReplicaId,
): Promise<Catalog> {
  const control = groups.find(({ found }) => found.group === CONTROL_GROUP) as Whole
  const applied = control.applied ?? emptyApplied(control.found.membership)
  const key = makeEngineKeys(applied.epochs).of(CATALOG_KEY)
  const [stored = null] = await withEngine(engines, CONTROL_GROUP, (engine) => engine.getMany([key]))
  const { machine } = makeMachines(ANY_VALUE_BYTES).cluster
  const catalog = predictCatalog(machine, stored, applied, control.found.entries)
  if (catalog === null || !catalog.nodes.some(({ replicaId }) => replicaId === self))
    throw refusal('it had only just joined its cluster, or was removed from it')
  const lacking = catalog.groups.filter(({ group, founding }) => {
    const here = groups.find(({ found }) => found.group === group)
    return founding === null && (here === undefined || !votes(here.found, self))
  })
  if (lacking.length > 0)
    throw refusal(`it has no replica of group ${lacking.map(({ group }) => group).join(', ')}`)
  return catalog
}

/**
 * Throws if an expected group is missing from the WAL. While the WAL loss marker is set, a whole group may have been lost,
 * even one that the catalog still shows as being created.
 */
async function refuseHiddenGroups(
  { engines }: SurvivorWorld,
  groups: readonly Whole[],
  catalog: Catalog,
  self: ReplicaId,
): Promise<void> {
  for (const group of [...groupsOf(catalog, self), ...(await engines.list()).map(groupOfEngine)]) {
    if (group !== null && !groups.some(({ found }) => found.group === group))
      throw refusal(`its WAL has lost records and has none of group ${group}`)
  }
}

/** Whether the last membership in the log lists this replica as a voter. */
function votes(found: RecoveredGroup, self: ReplicaId): boolean {
  const last = lastMembership(found)
  return last.length > 0 && isVoter(decodeMembership(last), self)
}

async function carryOut(
  world: SurvivorWorld,
  log: SharedLog,
  groups: readonly Whole[],
  records: readonly LogRecord[],
  self: ReplicaId,
): Promise<void> {
  for (const { found, applied } of groups)
    if (applied !== null) {
      // Reset the progress within a partly applied entry if that entry never reached this log, because a different entry will
      // take its index.
      const hasNext = found.base.index + found.entries.length > applied.position.index
      const commandsAhead = hasNext ? applied.commandsAhead : 0
      await rewriteApplied(world, found.group, {
        ...applied,
        commandsAhead,
        membership: soleMembership(self),
      })
    }
  await append(log, records)
}

function soleMembership(self: ReplicaId): Uint8Array {
  return encodeMembership({ voters: [self], votersOutgoing: [], learners: [], learnersNext: [] })
}

/**
 * Rewrites the engine's applied record, because its membership becomes the log's base membership when the log is compacted
 * at that index.
 */
function rewriteApplied({ engines }: SurvivorWorld, group: GroupId, record: AppliedRecord): Promise<void> {
  return withEngine(engines, group, async (engine) => {
    await engine.write([{ kind: 'put', key: APPLIED_KEY, value: encodeApplied(record) }])
    await engine.persist()
  })
}

async function withEngine<Result>(
  engines: EngineStore,
  group: GroupId,
  work: (engine: Engine) => Promise<Result>,
): Promise<Result> {
  const engine = await engines.open(groupEngineName(group))
  try {
    return await work(engine)
  } finally {
    await engine.close()
  }
}

/** Rewrites each log as if its group had never had another member. */
function rewrite(groups: readonly Whole[], clusterId: string, self: ReplicaId): readonly LogRecord[] {
  return groups.map(({ found: { group, base, entries, hardState } }) => {
    const changed = entries.map((entry) =>
      entry.kind === EntryKind.membership
        ? { ...entry, kind: EntryKind.empty, payload: new Uint8Array(0) }
        : entry,
    )
    if (group === CONTROL_GROUP) {
      const present = groups.map((one) => one.found.group).filter((id) => id !== CONTROL_GROUP)
      changed.push(rebootstrapEntry(changed, base, { clusterId, replicaId: self, groups: present }))
    }
    return { kind: 'whole', group, base, membership: soleMembership(self), entries: changed, hardState }
  })
}

/** Builds a final entry that removes the other nodes from the catalog. */
function rebootstrapEntry(entries: readonly Entry[], base: LogPosition, what: Rebootstrap): Entry {
  const { index, term } = entries.at(-1) ?? base
  const { machine } = makeMachines(ANY_VALUE_BYTES).cluster
  const payload = encodePayload(machine, {
    kind: 'commands',
    // Logical time never decreases: the state's time is used if it is later.
    timeMs: lastTimeMs(entries) ?? 0,
    seed: 0,
    commands: [{ kind: 'refound', ...what }],
    marks: [],
  })
  return { index: (index + 1) as LogIndex, term, kind: EntryKind.command, payload }
}

function describe({ group, base, entries }: RecoveredGroup): SurvivingGroup {
  const { index, term } = entries.at(-1) ?? base
  return { group, last: { index, term }, lastMs: lastTimeMs(entries) }
}

function lastTimeMs(entries: readonly Entry[]): number | null {
  const last = entries.findLast(({ kind }) => kind === EntryKind.command)
  return last === undefined ? null : payloadTimeMs(last.payload)
}

function append(log: SharedLog, records: readonly LogRecord[]): Promise<void> {
  return new Promise((resolve, reject) => {
    log.append(records, (error) => (error === undefined ? resolve() : reject(error)))
  })
}

function refusal(reason: string): Error {
  return storageError('requestRefused', {
    message: `cannot force a new cluster from this node: ${reason}`,
    hint: 'Nothing was changed. Try another surviving node, or restore a backup.',
  })
}

function unfinished(group: GroupId): Error {
  return storageError('requestRefused', {
    message: `a crash interrupted an operation on group ${group}`,
    hint: 'Start the node once and stop it again; it completes the operation without a quorum.',
  })
}
