/**
 * The state from which a replica recovers without a process restart (docs/internals/design/storage-failures.md).
 *
 * Peers rely on everything that the replica has acknowledged, and only a process restart tells them that it may have
 * lost data. So its log must hold everything that it wrote (`lossIn`), and its engine must have applied at least the
 * compacted entries.
 */
import type { ReplicaId } from '../../base/ids.ts'
import { type Engine, EngineFault, type EngineSnapshot } from '../../env/engine.ts'
import type { Logger } from '../../env/logger.ts'
import { decodeMembership } from '../../raft/membership-codec.ts'
import type { RecoveredGroup } from '../../storage/log/shared-log.ts'
import { StoredHash } from '../state/stored-hash.ts'
import { lostLog } from './lost-groups.ts'
import { emptyApplied, type OpenedState, readApplied, recoverGroupState } from './open-group.ts'

/** Throws a corruption fault if the engine has lost compacted entries, and `logDamaged` if the log has lost entries. */
export async function reopenedState(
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
  // Only a newly detected loss is an error. If the corruption was already known, the running repair continues: peers know of it
  // and have filled part of the log.
  const isNewLoss = found.corruption === null && state.raft.mayVoteFrom !== null
  if (isNewLoss) throw lostLog('it ends before what was applied')
  return state
}

/**
 * The state of a replica with an intact log and an engine that cannot be opened or trusted. The replica takes part in
 * consensus but applies nothing until the engine is replaced. The returned engine is an empty placeholder.
 */
export function placeholderState(found: RecoveredGroup): {
  readonly engine: Engine
  readonly state: OpenedState
} {
  const { group, hardState, base, entries, corruption } = found
  if (corruption !== null) throw lostLog(corruption.detail)
  const engine = emptyEngine(`group-${group}`)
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

function emptyEngine(name: string): Engine {
  const reader: EngineSnapshot = {
    getMany: (keys) => Promise.resolve(keys.map(() => null)),
    range: () => Promise.resolve([]),
    close: () => Promise.resolve(),
  }
  return {
    ...reader,
    write: () => Promise.reject(new EngineFault('closed', name, 'a placeholder engine accepts no writes')),
    snapshot: () => Promise.resolve(reader),
    persist: () => Promise.resolve(),
    verify: () => Promise.resolve([]),
  }
}
