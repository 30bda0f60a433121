/**
 * The state from which a replica recovers without a process restart (docs/internals/design/0009-storage-trouble.md).
 *
 * Its peers count on all that it has acknowledged, and nothing tells them that it may have forgotten: that takes a new
 * process. So its log must have all that it wrote (`lossIn`), and the engine must hold at least what was cut from the log.
 */
import type { ReplicaId } from '../../base/ids.ts'
import { type Engine, EngineFault } from '../../env/engine.ts'
import type { Logger } from '../../env/logger.ts'
import { decodeMembership } from '../../raft/membership-codec.ts'
import type { RecoveredGroup } from '../../storage/log/shared-log.ts'
import { createMemoryEngineStore } from '../../storage/memory-engine.ts'
import { emptyApplied, type OpenedState, readApplied, recoverGroupState } from '../open-group.ts'
import { StoredHash } from '../state/stored-hash.ts'
import { lostLog } from './lost-groups.ts'

/** Fails with a corruption fault when the engine lost what only it had, and with `logDamaged` when the log did. */
export async function recoveredState(
  engine: Engine,
  found: RecoveredGroup,
  self: ReplicaId,
  logger: Logger,
): Promise<OpenedState> {
  const applied = (await readApplied(engine))?.position.index ?? 0
  if (applied < found.base.index) {
    const message = `its state ends at entry ${applied}, and the log begins behind ${found.base.index}`
    throw new EngineFault('corruption', `group-${found.group}`, message)
  }
  const state = await recoverGroupState(engine, found, self, logger)
  // Else it goes on with what it was at: its peers have filled a part of the log, and know that it is damaged.
  const isNewLoss = found.damage === null && state.raft.mayVoteFrom !== null
  if (isNewLoss) throw lostLog('it ends before what was applied')
  return state
}

/**
 * For a replica whose engine can't be opened, or not be believed, and whose log is whole: it takes part in consensus and
 * applies nothing, until it has another engine. The one here is in memory and stays empty.
 */
export async function hollowState(
  found: RecoveredGroup,
): Promise<{ readonly engine: Engine; readonly state: OpenedState }> {
  const { group, hardState, base, entries, damage } = found
  if (damage !== null) throw lostLog(damage.detail)
  const engine = await createMemoryEngineStore().open(`group-${group}`)
  const membership = decodeMembership(found.membership)
  const applied = { ...emptyApplied(found.membership), position: base }
  const raft = {
    hardState,
    base,
    membership,
    entries,
    applied: base.index,
    mayVoteFrom: null,
    isVoteLost: false,
  }
  return { engine, state: { raft, applied, hash: new StoredHash(), logRepair: [] } }
}
