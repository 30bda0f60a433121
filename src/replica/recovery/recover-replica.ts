/**
 * One attempt to recover a replica without a process restart (docs/internals/design/0009-storage-trouble.md).
 *
 * An engine that refused writes is closed and opened again, once the disk is known to take them. One that is damaged, or
 * holds another state than the majority's, is replaced by one with the leader's state, and kept as evidence; that of a sole
 * voter by a copy of itself, or by the log. Until then
 * nothing is closed. Order: the new state is durable → the old engine is in quarantine → the new one has its name. A crash
 * in between is a start without an engine; that of a sole voter has a name by which it is found again (`tidyEngines`).
 */
import type { ByteString } from '../../base/bytes.ts'
import { type StorageError, storageError, toStorageError } from '../../base/errors/errors.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { type Engine, EngineFault, type EngineStore } from '../../env/engine.ts'
import type { RecoveredGroup, SharedLog } from '../../storage/log/shared-log.ts'
import type { AnyGroup, GroupFactory } from '../group-factory.ts'
import { refillEngineName, successorEngineName } from '../open-group.ts'
import type { StateStoreLimits } from '../state/state-store.ts'
import { engineTrouble } from '../trouble.ts'
import { explainDamage, replaceEngine } from './lost-groups.ts'
import { recoveredState } from './recovered-state.ts'
import { StateTransfer, type StateTransferWorld } from './state-transfer.ts'

export type RecoveryContext = StateTransferWorld & {
  readonly self: ReplicaId
  readonly log: SharedLog
  readonly engines: EngineStore
  /** All replicas of the node: they share the log. */
  readonly groups: ReadonlyMap<GroupId, AnyGroup>
  readonly factory: GroupFactory
  readonly limits: StateStoreLimits
  /** Fails while the disk takes no writes. */
  readonly probe: () => Promise<void>
  readonly partitionOf: (group: GroupId) => (key: ByteString) => number
  readonly requireVersion: (group: GroupId, machineVersion: number) => void
  readonly isStopped: () => boolean
  /** Whose own state could not be copied: it is not tried again. */
  readonly unreadable: WeakSet<AnyGroup>
  /** Why nothing may make the data grow; null: it may. */
  readonly shortage: () => StorageError | null
  /** Snapshots for the group go there meanwhile; null: not any more. */
  readonly onRefill: (group: GroupId, refill: StateTransfer | null) => void
  /** This one takes the place of the one before. */
  readonly onReopened: (group: GroupId, replica: AnyGroup) => void
}

export async function recoverReplica(context: RecoveryContext, replica: AnyGroup): Promise<void> {
  const { health, trouble, isSoleVoter } = replica
  if (health.kind === 'healthy') return
  if (context.log.status.kind !== 'running') {
    throw storageError('storageNeedsOperator', { message: 'the WAL must be reopened first' })
  }
  // Whatever became of the replica since: an engine that is known to be bad is never opened again, unless nobody else has
  // what it holds.
  const isLastCopy = isSoleVoter && health.kind === 'failed'
  const isStateBad = trouble !== null && trouble.kind !== 'refused' && !isLastCopy
  if (!isStateBad) await context.probe()
  else if (isSoleVoter && context.unreadable.has(replica)) throw trouble.error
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

/** Of an attempt that failed when it was whole: to open the old engine instead could lose what only this one has. */
async function findSuccessor({ engines }: RecoveryContext, group: GroupId): Promise<string | null> {
  const name = successorEngineName(group)
  return (await engines.list()).includes(name) ? name : null
}

/**
 * The name of a closed engine that has a good state: the leader's. Where there is no other replica, this one's own, if all
 * of it can be read; or nothing, if the log has everything since the beginning.
 */
async function makeSuccessor(context: RecoveryContext, replica: AnyGroup): Promise<string> {
  const { logger, unreadable } = context
  const { id } = replica
  const name = refillEngineName(id)
  if (!replica.isSoleVoter) {
    await fillAnew(context, name, (engine) => fetchState(context, replica, engine))
    return name
  }
  try {
    await fillAnew(context, name, (engine) => replica.copyState(engine))
  } catch (error) {
    // Else it was the copy that could not be written.
    if (!(error instanceof EngineFault && error.kind === 'corruption')) throw error
    if (replica.raft.status().firstIndex > 1) {
      unreadable.add(replica)
      throw error
    }
    logger.warning('rebuilding the state from the WAL', { group: id, error })
    await fillAnew(context, name, (engine) => engine.persist())
  }
  const successor = successorEngineName(id)
  await context.engines.destroy(successor)
  await context.engines.rename(name, successor)
  return successor
}

/** When it fails nothing is left of it: the log and the other engines need the room. */
async function fillAnew(
  context: RecoveryContext,
  name: string,
  fill: (engine: Engine) => Promise<void>,
): Promise<void> {
  const { engines, logger } = context
  await engines.destroy(name)
  const reason = obstacleOf(context)
  if (reason !== null) throw reason
  const engine = await engines.open(name)
  try {
    await fill(engine)
    await engine.close()
  } catch (error) {
    await discard(engines, engine, name).catch((problem: unknown) =>
      logger.warning('removing a partial engine failed; retrying at the next attempt', {
        engine: name,
        error: problem,
      }),
    )
    throw error
  }
}

async function discard(engines: EngineStore, engine: Engine, name: string): Promise<void> {
  try {
    await engine.close()
  } finally {
    await engines.destroy(name)
  }
}

async function fetchState(context: RecoveryContext, { id, raft }: AnyGroup, engine: Engine): Promise<void> {
  const { limits, partitionOf } = context
  const obstacle = (): StorageError | null => obstacleOf(context)
  const refill = new StateTransfer(context, {
    group: id,
    raft,
    engine,
    limits,
    partitionOf: partitionOf(id),
    requireVersion: (machineVersion) => context.requireVersion(id, machineVersion),
    obstacle,
  })
  context.onRefill(id, refill)
  try {
    await refill.run()
  } finally {
    context.onRefill(id, null)
  }
}

/** Why no engine can be filled now; null: it can. */
function obstacleOf({ isStopped, shortage }: RecoveryContext): StorageError | null {
  if (isStopped()) return storageError('cancelled', { message: 'the node is stopping' })
  const known = shortage()
  return known?.name === 'diskFull' ? known : null
}

async function replaceBy(
  { engines, logger }: RecoveryContext,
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

async function reopen(context: RecoveryContext, found: RecoveredGroup, isSoleVoter: boolean): Promise<void> {
  const { factory, self, logger } = context
  const id = found.group
  const replica = await factory
    .open(id, (engine) => recoveredState(engine, found, self, logger))
    .catch((error: unknown) => {
      const trouble = engineTrouble('the engine cannot be opened again', error)
      // Without a state it is still a vote and a copy of the log, where others have a state.
      if (trouble === null || isSoleVoter || found.damage !== null) throw explainDamage(id, error)
      return factory.openHollow(found, trouble)
    })
  context.onReopened(id, replica)
  if (replica.health.kind === 'unfit') throw replica.health.trouble.error
}

/** What rotted of its log the replica still has in memory, closed as it is. */
async function readWhole({ log, groups }: RecoveryContext, replica: AnyGroup): Promise<RecoveredGroup> {
  const { id, logRepair } = replica
  let found = await readBack(log, id)
  if (logRepair.hasMoreThan(found) && (await logRepair.rewriteRetired(found))) {
    // The same damage may have hit the others, and a crash may come long before the log is read again.
    for (const other of groups.values()) if (other.isRunning) await other.rewriteLog()
    found = await readBack(log, id)
  }
  if (found === null) throw new EngineFault('corruption', `group-${id}`, 'the log knows nothing of it')
  return found
}

/** Behind everything that the replica has written. Null: not one record of it can be read. */
async function readBack(log: SharedLog, id: GroupId): Promise<RecoveredGroup | null> {
  await new Promise<void>((resolve, reject) =>
    log.append([], (error) => (error === undefined ? resolve() : reject(error))),
  )
  return (await log.readBack()).find(({ group }) => group === id) ?? null
}
