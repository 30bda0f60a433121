/**
 * One attempt to recover a replica without a process restart (docs/internals/design/storage-failures.md).
 *
 * An engine that rejected writes is reopened once the disk accepts them. A corrupt or diverged engine is quarantined
 * and replaced with the leader's state; a sole voter's is replaced with a copy of itself, or rebuilt from the WAL. The
 * old replica keeps running until the replacement is ready.
 *
 * Order: make the new state durable → quarantine the old engine → rename the new one. After a crash in between, the
 * node starts without an engine; a sole voter finds its replacement by name (`cleanUpEngines`).
 */
import { StorageError, storageError, toStorageError } from '../../base/errors/errors.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { Machine } from '../../base/machine.ts'
import { type Engine, EngineFault, type EngineStore } from '../../env/engine.ts'
import type { RecoveredGroup, SharedLog } from '../../storage/log/shared-log.ts'
import type { GroupOptions } from '../common/group-options.ts'
import { toReplicaFault } from '../common/replica-fault.ts'
import type { AnyGroup, GroupFactory } from '../group/group-factory.ts'
import { explainCorruption, replaceEngine } from '../lifecycle/lost-groups.ts'
import { refillEngineName, successorEngineName } from '../lifecycle/open-group.ts'
import { reopenedState } from '../lifecycle/reopened-state.ts'
import { EngineRepair } from './engine-repair.ts'
import type { StateTransferWorld } from './state-transfer.ts'

export type ReopenContext = StateTransferWorld & {
  readonly self: ReplicaId
  readonly log: SharedLog
  readonly engines: EngineStore
  /** All replicas of the node, which share the WAL. */
  readonly groups: ReadonlyMap<GroupId, AnyGroup>
  readonly factory: GroupFactory
  readonly options: GroupOptions
  /** Rejects while the disk is not writable. */
  readonly probe: () => Promise<void>
  readonly machineOf: (group: GroupId) => Machine<unknown, unknown>
  readonly requireVersion: (group: GroupId, machineVersion: number) => void
  readonly isStopped: () => boolean
  /** Replicas whose own state could not be copied. The copy is not retried. */
  readonly unreadable: WeakSet<AnyGroup>
  /** Why writes that add data are rejected at present, or null if they are accepted. */
  readonly shortage: () => StorageError | null
  /** Reports the start of a repair, and its end (null). Meanwhile the group's incoming snapshots go to the repair. */
  readonly onRepair: (group: GroupId, repair: EngineRepair | null) => void
  /** Replaces the group's previous replica. */
  readonly onReopened: (group: GroupId, replica: AnyGroup) => void
}

export async function reopenReplica(context: ReopenContext, replica: AnyGroup): Promise<void> {
  const { health, fault, isSoleVoter } = replica
  if (health.kind === 'healthy') return
  if (context.log.status.kind !== 'running') {
    throw storageError('storageNeedsOperator', { message: 'the WAL must be reopened first' })
  }
  // A corrupt or diverged engine is replaced, whatever the replica's current health. It is reopened only if it is the last copy,
  // that is, if it belongs to a sole voter that has failed.
  const isLastCopy = isSoleVoter && health.kind === 'failed'
  const isStateBad = fault !== null && fault.kind !== 'refused' && !isLastCopy
  if (!isStateBad) await context.probe()
  else if (isSoleVoter && context.unreadable.has(replica)) throw fault.error
  const made = isStateBad ? await makeSuccessor(context, replica) : null
  const wasSoleVoter = replica.isSoleVoter
  await replica.retire()
  try {
    const found = await readWhole(context, replica)
    const loss = replica.logRepair.lossIn(found)
    if (loss !== null) throw loss
    const successor = made ?? (wasSoleVoter ? await findSuccessor(context, replica.id) : null)
    if (successor !== null) {
      await replaceBy(context, replica, successor)
      replica.engineReplaced()
    }
    await reopen(context, found, wasSoleVoter)
  } catch (error) {
    replica.failRenewal(toStorageError(error))
    throw error
  }
}

/** Finds a complete replacement left by a failed attempt. Reopening the old engine instead could lose data. */
async function findSuccessor({ engines }: ReopenContext, group: GroupId): Promise<string | null> {
  const name = successorEngineName(group)
  return (await engines.list()).includes(name) ? name : null
}

/**
 * Builds a replacement engine, closes it and returns its name. It holds the leader's state. For a sole voter it holds a
 * copy of the old engine if that is fully readable, or nothing if the log was never compacted.
 */
async function makeSuccessor(context: ReopenContext, replica: AnyGroup): Promise<string> {
  const { logger, unreadable } = context
  const { id } = replica
  const name = refillEngineName(id)
  if (!replica.isSoleVoter) {
    await repairFromPeer(context, replica, name)
    return name
  }
  try {
    await rebuild(context, name, (engine) => replica.copyState(engine))
  } catch (error) {
    // Any other error means that writing the copy failed.
    if (!(error instanceof EngineFault && error.kind === 'corruption')) throw error
    if (replica.raft.status().firstIndex > 1) {
      unreadable.add(replica)
      throw error
    }
    logger.warning('rebuilding the state from the WAL', { group: id, error })
    await rebuild(context, name, (engine) => engine.persist())
  }
  const successor = successorEngineName(id)
  await context.engines.destroy(successor)
  await context.engines.rename(name, successor)
  return successor
}

/**
 * Creates and fills an engine. Deletes it on failure, because the WAL and the other engines need the space. With `isKeptAfter`,
 * it continues with an existing engine, and keeps that after the errors for which the function returns true.
 */
async function rebuild(
  context: ReopenContext,
  name: string,
  fill: (engine: Engine) => Promise<void>,
  isKeptAfter?: (error: unknown) => boolean,
): Promise<void> {
  const { engines, logger } = context
  let engine: Engine | null = null
  try {
    if (isKeptAfter === undefined) await engines.destroy(name)
    const reason = blockerOf(context)
    if (reason !== null) throw reason
    engine = await engines.open(name)
    await fill(engine)
    await engine.close()
  } catch (error) {
    await release(engines, engine, isKeptAfter?.(error) === true ? null : name).catch((problem: unknown) =>
      logger.warning('removing a partial engine failed; retrying at the next attempt', {
        engine: name,
        error: problem,
      }),
    )
    throw error
  }
}

/** Closes an engine, and destroys it if its name is given. */
async function release(engines: EngineStore, engine: Engine | null, name: string | null): Promise<void> {
  try {
    await engine?.close()
  } finally {
    if (name !== null) await engines.destroy(name)
  }
}

async function repairFromPeer(context: ReopenContext, replica: AnyGroup, name: string): Promise<void> {
  const { id, history } = replica
  let repair: EngineRepair | null = null
  const isKeptAfter = (error: unknown): boolean => {
    if (error instanceof StorageError && (error.name === 'cancelled' || error.name === 'noLeader'))
      return true
    // While the group depends on this replica's compacted entries, a complete new engine may be the only state that fits them.
    const mayBeOnlyState = repair?.hasState !== false && history.redundantUpTo < history.base
    return mayBeOnlyState && toStorageError(error).name === 'diskFull'
  }
  const fill = (engine: Engine): Promise<void> => {
    repair = new EngineRepair(context, {
      replica,
      engine,
      machine: context.machineOf(id),
      options: context.options,
      requireVersion: (machineVersion) => context.requireVersion(id, machineVersion),
      obstacle: () => blockerOf(context),
    })
    context.onRepair(id, repair)
    return repair.run()
  }
  try {
    await rebuild(context, name, fill, isKeptAfter)
  } catch (error) {
    replica.resumeSpilling()
    throw error
  } finally {
    context.onRepair(id, null)
  }
}

/** Why no engine can be filled now, or null if one can. */
function blockerOf({ isStopped, shortage }: ReopenContext): StorageError | null {
  if (isStopped()) return storageError('cancelled', { message: 'the node is stopping' })
  const known = shortage()
  return known?.name === 'diskFull' ? known : null
}

async function replaceBy(
  { engines, logger }: ReopenContext,
  { id, health, isSoleVoter }: AnyGroup,
  successor: string,
): Promise<void> {
  const why = health.kind === 'healthy' ? '' : health.reason
  const evidence = await replaceEngine(engines, id, successor, why)
  logger.warning(
    isSoleVoter
      ? 'rebuilt a corrupt engine from its readable data'
      : 'rebuilt a corrupt engine from the leader',
    { group: id, evidence },
  )
}

async function reopen(context: ReopenContext, found: RecoveredGroup, isSoleVoter: boolean): Promise<void> {
  const { factory, self, logger } = context
  const id = found.group
  const replica = await factory
    .open(id, (engine) => reopenedState(engine, found, self, logger))
    .catch((error: unknown) => {
      const fault = toReplicaFault('the engine cannot be reopened', error)
      // Open the replica without a state if it has peers and an intact log: it still provides a vote and a copy of the log.
      if (fault === null || isSoleVoter || found.corruption !== null) throw explainCorruption(id, error)
      return factory.openStateless(found, fault)
    })
  context.onReopened(id, replica)
  if (replica.health.kind === 'unfit') throw replica.health.fault.error
}

/** Reads the replica's log, and first rewrites corrupt parts from memory, which the closed replica still holds. */
async function readWhole({ log, groups }: ReopenContext, replica: AnyGroup): Promise<RecoveredGroup> {
  const { id, logRepair } = replica
  let found = await readBack(log, id)
  if (logRepair.hasMoreThan(found) && (await logRepair.rewriteRetired(found))) {
    // Rewrite the logs of the other groups too: the same corruption may affect them, and the node may crash before the next
    // scrub.
    for (const other of groups.values()) if (other.isRunning) await other.rewriteLog()
    found = await readBack(log, id)
  }
  if (found === null) throw new EngineFault('corruption', `group-${id}`, 'the log knows nothing of it')
  return found
}

/** Reads a group's log once all its appends are durable. Returns null if no record of it is readable. */
async function readBack(log: SharedLog, id: GroupId): Promise<RecoveredGroup | null> {
  await new Promise<void>((resolve, reject) =>
    log.append([], (error) => (error === undefined ? resolve() : reject(error))),
  )
  return (await log.readBack()).find(({ group }) => group === id) ?? null
}
