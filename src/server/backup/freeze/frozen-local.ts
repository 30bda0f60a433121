/**
 * Freezes the local replica's state for a backup. It includes every write acknowledged anywhere in the cluster before
 * the call, because the replica first completes a linearizable read.
 */
import { storageError } from '../../../base/errors/errors.ts'
import { CONTROL_GROUP, type GroupId } from '../../../base/ids.ts'
import type { KeyValue } from '../../../base/machine.ts'
import { type Clock, sleep } from '../../../env/clock.ts'
import type { Failure } from '../../../replica/common/outcome.ts'
import { toReplicaFault } from '../../../replica/common/replica-fault.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import { bytesOf } from '../../../replica/state/engine-fetch.ts'
import { WholeState } from '../../../replica/state/whole-state.ts'
import type { LocalState } from './frozen-replica.ts'

/** The limit on attempts of the linearizable read, which fails at once while the group has no leader. */
const READ_ATTEMPTS_MAX = 100
const READ_PAUSE_MS = 100
const LARGE_PAGE_BYTES = 1024 * 1024

/** Receives the size of each large page once it is garbage. Minor collections free the smaller ones. */
type OnRead = (bytes: number) => void

export async function freezeLocal(group: AnyGroup, clock: Clock, onRead?: OnRead): Promise<LocalState> {
  assertSound(group)
  await readCurrent(group, clock)
  const state = await WholeState.freeze(group.store)
  return {
    encoded: state.encoded,
    digest: state.digest,
    pages: () => pagesOf(state, group.id, onRead),
    read: async (keys) => {
      const values = await state.getFirst(keys).catch((error: unknown) => rethrow(group.id, error))
      const bytes = values.reduce((sum, value) => sum + (value?.length ?? 0), 0)
      if (bytes >= LARGE_PAGE_BYTES) onRead?.(bytes)
      return values
    },
    assertSound: async () => assertSound(group),
    close: () => state.close(),
  }
}

async function* pagesOf(
  state: WholeState,
  group: GroupId,
  onRead?: OnRead,
): AsyncGenerator<readonly KeyValue[]> {
  try {
    for await (const page of state.pages()) {
      yield page
      const bytes = bytesOf(page)
      if (bytes >= LARGE_PAGE_BYTES) onRead?.(bytes)
    }
  } catch (error) {
    rethrow(group, error)
  }
}

/** Converts an engine fault to a storage error, because a backup may be the first to detect one. */
function rethrow(group: GroupId, error: unknown): never {
  const fault = toReplicaFault(`group ${group} cannot be read for a backup`, error)
  if (fault === null) throw error
  const { message } = fault.error
  throw fault.kind === 'damaged'
    ? storageError('backupSourceDamaged', { message, cause: fault.error })
    : fault.error
}

/** Throws if the local replica is unhealthy or has known corruption. */
function assertSound({ health, raft, id }: AnyGroup): void {
  if (health.kind === 'healthy' && !raft.isRepairing) return
  const reason = health.kind === 'healthy' ? 'its log is corrupt' : health.reason
  const isCorruption = raft.isRepairing || (health.kind === 'unfit' && health.fault.kind !== 'refused')
  const message = `the local replica of group ${id} cannot be backed up: ${reason}`
  throw storageError(isCorruption ? 'backupSourceDamaged' : 'groupUnavailable', {
    message,
    context: { group: id },
  })
}

async function readCurrent(group: AnyGroup, clock: Clock): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    const failure = await read(group)
    if (failure === null) return
    if (attempt === READ_ATTEMPTS_MAX || failure.kind === 'unhealthy') {
      throw storageError('groupUnavailable', {
        message: `backup failed: the commit index of group ${group.id} is unavailable (${failure.kind})`,
      })
    }
    await sleep(clock, READ_PAUSE_MS)
  }
}

function read(group: AnyGroup): Promise<Failure | null> {
  // The query must not wait for logical time, which does not advance while the leader is paused.
  const command = { kind: group.id === CONTROL_GROUP ? 'read' : 'advanceTime' }
  return new Promise((resolve) => {
    group.query(command, { reply: () => resolve(null), fail: resolve })
  })
}
