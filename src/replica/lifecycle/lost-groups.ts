/**
 * Resolves mismatches between the WAL and the engines at startup. Engines without any acknowledged state are removed.
 * If a vote or an acknowledgement may have been lost, the node refuses to start (docs/internals/formats/recovery.md).
 */
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import type { GroupId } from '../../base/ids.ts'
import { EngineFault, type EngineStore } from '../../env/engine.ts'
import type { LogCorruption } from '../../storage/log/shared-log.ts'
import { APPLIED_KEY } from '../state/engine-records.ts'
import {
  groupEngineName,
  groupOfEngine,
  groupOfIncoming,
  groupOfSuccessor,
  isRefill,
  isRestore,
} from './open-group.ts'

/** Replaces a group's engine and returns the quarantine path of the old one. May be retried after a failure. */
export async function replaceEngine(
  engines: EngineStore,
  group: GroupId,
  successor: string,
  why: string,
): Promise<string> {
  const name = groupEngineName(group)
  const evidence = await engines.quarantine(name, why)
  await engines.rename(successor, name)
  return evidence
}

/**
 * Call before any group is opened. Completes interrupted replacements of corrupt engines, because a finished copy may
 * hold the only instance of its data.
 *
 * Removes engines that are unknown to the WAL and have nothing applied. If the WAL is intact, they are left from an
 * interrupted creation and nothing was acknowledged. Otherwise a vote or an acknowledgement may be lost, and peers
 * recreate the replica under repair. If the node has no peers (`isAlone`), this throws instead.
 *
 * Returns the names of the engines that repairs were filling.
 */
export async function cleanUpEngines(
  engines: EngineStore,
  known: ReadonlySet<GroupId>,
  losses: readonly LogCorruption[],
  isAlone: boolean,
): Promise<readonly string[]> {
  const names = await engines.list()
  for (const name of names) {
    const place = groupOfSuccessor(name)
    if (place !== null && known.has(place))
      await replaceEngine(engines, place, name, 'the process died while it was replaced')
    else if (place !== null || isRestore(name)) await engines.destroy(name)
    const receiver = groupOfIncoming(name)
    if (receiver !== null && !known.has(receiver)) await engines.destroy(name)
    const group = groupOfEngine(name)
    if (group === null || known.has(group)) continue
    const isBlank = (losses.length === 0 || !isAlone) && !(await hasAppliedRecord(engines, name))
    if (!isBlank) throw lostGroup(group, losses)
    await engines.destroy(name)
  }
  return names.filter(isRefill)
}

async function hasAppliedRecord(engines: EngineStore, name: string): Promise<boolean> {
  const engine = await engines.open(name)
  try {
    const [applied] = await engine.getMany([APPLIED_KEY])
    return applied !== null && applied !== undefined
  } finally {
    await engine.close()
  }
}

/**
 * Tells the operator how to rebuild a corrupt engine. The node does not discard it automatically: the WAL and the peers
 * may be incomplete, and a false detection on every node at once would destroy every copy.
 */
export function explainCorruption(group: GroupId, error: unknown): unknown {
  if (!(error instanceof EngineFault) || error.kind !== 'corruption') return error
  const directory = `engines/${groupEngineName(group)}`
  return storageError('engineDamaged', {
    message: `the engine of group ${group} is corrupt: ${error.message}`,
    cause: error,
    healsByItself: false,
    hint: `Nothing was changed. Move ${directory} out of the data directory and restart; the engine is rebuilt from the WAL or a peer. If a single node still refuses to start, put ${directory} back or restore a backup.`,
  })
}

/** The error for a running replica whose WAL has lost records that its peers rely on. */
export function lostLog(detail: string): StorageError {
  return storageError('logDamaged', {
    message: `the WAL lost records of this replica: ${detail}`,
    hint: 'Restart the node; peers then repair the replica before it votes again.',
  })
}

export function lostGroup(group: GroupId, losses: readonly LogCorruption[]): Error {
  const what = losses.map(({ path, offset, detail }) => `${path} at ${offset}: ${detail}`).join('; ')
  return storageError('logDamaged', {
    message: `the WAL has lost all records of group ${group}, of which this node is a replica (${what || 'no further details'})`,
    healsByItself: false,
    hint: 'This node may have lost a vote and must not reuse its identity. Start it on an empty data directory with --join, and remove the old node from the cluster. Keep the old directory until then.',
  })
}
