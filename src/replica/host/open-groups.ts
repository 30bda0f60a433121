/** Opens the groups in the WAL when a node starts (docs/internals/formats/recovery.md). */
import { storageError } from '../../base/errors/errors.ts'
import { CONTROL_GROUP, type GroupId, type ReplicaId } from '../../base/ids.ts'
import type { Disk } from '../../env/disk.ts'
import { type Engine, EngineFault } from '../../env/engine.ts'
import { RETURNING_DETAIL, type RecoveredGroup } from '../../storage/log/shared-log.ts'
import { type ReplicaFault, toReplicaFault } from '../common/replica-fault.ts'
import { type DropWorld, endDroppedGroups } from '../lifecycle/drop-group.ts'
import { cleanUpEngines, explainCorruption, lostGroup } from '../lifecycle/lost-groups.ts'
import {
  groupEngineName,
  hasNoPeers,
  type OpenedState,
  readApplied,
  recoverGroupState,
  refillEngineName,
} from '../lifecycle/open-group.ts'
import { readTombstone } from '../lifecycle/replica-tombstone.ts'

type StartWorld = DropWorld & { readonly disk: Disk }

export type StartingHost = {
  readonly self: ReplicaId
  readonly expectDataGroups: (count: number) => void
  /** Throws if this release does not support the state machine version. */
  readonly requireVersion: (group: GroupId, machineVersion: number) => void
  /** The cluster has removed the group, and its deletion is now complete. */
  readonly onDropped: (group: GroupId) => void
  readonly open: (group: GroupId, load: (engine: Engine) => Promise<OpenedState>) => Promise<void>
  /** Opens a replica without its engine, and starts its repair. */
  readonly openStateless: (found: RecoveredGroup, fault: ReplicaFault) => void
}

/** Returns the groups in the WAL. Fails with `logDamaged` if the WAL has lost a whole group. */
export async function openGroups(world: StartWorld, host: StartingHost): Promise<readonly RecoveredGroup[]> {
  const { log, engines, disk, logHistory } = world
  const recovered = log.takeRecovered()
  const known = new Set(recovered.map((found) => found.group))
  host.expectDataGroups(recovered.length - 1)
  const { losses } = log
  // Every member hosts a replica of the control group, so if that group is missing, the WAL has lost it.
  if (losses.length > 0 && !known.has(CONTROL_GROUP)) throw lostGroup(CONTROL_GROUP, losses)
  const dropped = await endDroppedGroups(world)
  for (const group of dropped) if ((await readTombstone(disk, group)) === null) host.onDropped(group)
  const isAlone = recovered.some((found) => found.group === CONTROL_GROUP && hasNoPeers(found, host.self))
  // A repair continues only if its replica opens without a state. The engines of all others are deleted.
  const refills = new Set(await cleanUpEngines(engines, known, losses, isAlone))
  await logHistory?.load()
  const pinned = logHistory?.pinnedGroups ?? []
  // An earlier release leaves the pin of a group that it drops.
  for (const group of pinned) if (!known.has(group)) await logHistory?.unpin(group)
  for (const found of recovered) {
    if (dropped.has(found.group)) continue
    const refill = refillEngineName(found.group)
    const wasUnderRepair = refills.has(refill) || pinned.includes(found.group)
    if ((await openGroup(world, host, found, wasUnderRepair)) === 'stateless') refills.delete(refill)
  }
  for (const name of refills) await engines.destroy(name)
  return recovered
}

async function openGroup(
  { logger, logHistory }: StartWorld,
  host: StartingHost,
  found: RecoveredGroup,
  wasUnderRepair: boolean,
): Promise<'opened' | 'stateless'> {
  const { group, corruption, base } = found
  if (corruption !== null && corruption.detail !== RETURNING_DETAIL) {
    logger.error('WAL corruption detected; the replica will not vote until peers repair it', {
      group,
      path: corruption.path,
      offset: corruption.offset,
      error: storageError('logDamaged', { message: corruption.detail }),
    })
  }
  // A peer can supply the state, and the log keeps this replica a member meanwhile. Otherwise an operator must decide.
  const mayRepair = corruption === null && !hasNoPeers(found, host.self)
  const load = async (engine: Engine): Promise<OpenedState> => {
    const applied = await readApplied(engine)
    // Check the version first, because recovery modifies the engine.
    if (applied !== null) host.requireVersion(group, applied.machineVersion)
    // A repair lets the log move on without the engine. Continuing it keeps the vote, the old engine and the progress.
    if (mayRepair && (applied !== null || wasUnderRepair) && (applied?.position.index ?? 0) < base.index)
      throw new EngineFault('corruption', groupEngineName(group), 'it is behind the compacted log')
    return recoverGroupState(engine, found, host.self, logger, true)
  }
  try {
    await host.open(group, load)
    return 'opened'
  } catch (error) {
    const fault = toReplicaFault('the engine cannot be opened', error)
    if (fault?.kind !== 'damaged' || !mayRepair) throw explainCorruption(group, error)
    logger.error('engine corruption detected; requesting a snapshot from a peer', {
      group,
      error: fault.error,
    })
    if (logHistory?.hasLostPinned(group, base.index) === true) {
      logger.error('the log history has lost entries of a repair; the replica acknowledges no writes', {
        group,
      })
    }
    host.openStateless(found, fault)
    return 'stateless'
  }
}
