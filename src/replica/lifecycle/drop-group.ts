/**
 * Deletes the replica of a group that was removed or has moved away: its engine, its log history, and its records in the WAL.
 *
 * Order: write the tombstone (moved replicas only) → rename the engine as dropped → append `dropGroup` to the WAL →
 * destroy the engine. After the first step the deletion survives a crash: the next start completes it.
 */
import type { GroupId } from '../../base/ids.ts'
import { type Clock, sleep } from '../../env/clock.ts'
import type { EngineStore } from '../../env/engine.ts'
import type { Logger } from '../../env/logger.ts'
import type { LogHistory } from '../../storage/history/log-history.ts'
import type { SharedLog } from '../../storage/log/shared-log.ts'
import {
  droppedEngineName,
  groupEngineName,
  groupOfDroppedEngine,
  incomingEngineName,
  refillEngineName,
} from './open-group.ts'

/** The delay between attempts while the disk rejects writes. */
const PAUSE_MS = 1_000

export type DropWorld = {
  readonly clock: Clock
  readonly logger: Logger
  readonly log: SharedLog
  readonly engines: EngineStore
  readonly logHistory?: LogHistory
}

/** The group's engine must be closed and must not be reopened. Returns early if the node stops. */
export async function dropGroup(
  world: DropWorld,
  group: GroupId,
  isStopped: () => boolean,
  writeTombstone: (() => Promise<void>) | null = null,
): Promise<void> {
  for (;;) {
    try {
      if (writeTombstone !== null) await writeTombstone()
      const names = await world.engines.list()
      if (names.includes(groupEngineName(group)))
        await world.engines.rename(groupEngineName(group), droppedEngineName(group))
      await endDropped(world, group)
      return
    } catch (error) {
      if (isStopped()) return
      world.logger.warning('deleting a removed group failed; retrying', { group, error })
      await sleep(world.clock, PAUSE_MS)
      if (isStopped()) return
    }
  }
}

/** Completes deletions that an earlier process began. Returns their groups, which may still appear in the WAL. */
export async function endDroppedGroups(world: DropWorld): Promise<ReadonlySet<GroupId>> {
  const dropped = new Set<GroupId>()
  for (const name of await world.engines.list()) {
    const group = groupOfDroppedEngine(name)
    if (group === null) continue
    await endDropped(world, group)
    dropped.add(group)
  }
  return dropped
}

async function endDropped({ log, engines, logHistory }: DropWorld, group: GroupId): Promise<void> {
  await new Promise<void>((resolve, reject) =>
    log.append([{ kind: 'dropGroup', group }], (error) => (error === undefined ? resolve() : reject(error))),
  )
  await logHistory?.unpin(group)
  await logHistory?.clear(group)
  await engines.destroy(refillEngineName(group))
  await engines.destroy(incomingEngineName(group))
  await engines.destroy(droppedEngineName(group))
}
