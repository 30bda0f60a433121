/**
 * The state of a group as the replica on this node has it, frozen for a backup. What was acknowledged anywhere in the
 * cluster before the call is in it: the replica first answers a linearizable read, so that it has applied all that.
 */
import { storageError } from '../../base/errors/errors.ts'
import { CONTROL_GROUP, type GroupId } from '../../base/ids.ts'
import type { KeyValue } from '../../base/machine.ts'
import { type Clock, sleep } from '../../env/clock.ts'
import type { AnyGroup } from '../../replica/group-factory.ts'
import type { Failure } from '../../replica/outcome.ts'
import { WholeState } from '../../replica/state/whole-state.ts'
import { engineTrouble } from '../../replica/trouble.ts'
import type { FrozenState } from './frozen-state.ts'

/** While there is no leader a read is refused at once. */
const READ_ATTEMPTS_MAX = 100
const READ_PAUSE_MS = 100

export async function freezeHere(group: AnyGroup, clock: Clock): Promise<FrozenState> {
  assertSound(group)
  await readCurrent(group, clock)
  const state = await WholeState.freeze(group.store)
  return {
    encoded: state.encoded,
    digest: state.digest,
    pages: () => pagesOf(state, group.id),
    assertSound: async () => assertSound(group),
    close: () => state.close(),
  }
}

/** What is wrong with the engine is found here, perhaps for the first time. */
async function* pagesOf(state: WholeState, group: GroupId): AsyncGenerator<readonly KeyValue[]> {
  try {
    yield* state.pages()
  } catch (error) {
    const trouble = engineTrouble(`group ${group} can't be read for a backup`, error)
    if (trouble === null) throw error
    const { message } = trouble.error
    throw trouble.kind === 'damaged'
      ? storageError('backupSourceDamaged', { message, cause: trouble.error })
      : trouble.error
  }
}

/** Throws when the replica here has damage that it knows of. */
function assertSound({ health, raft, id }: AnyGroup): void {
  if (health.kind === 'healthy' && !raft.isRepairing) return
  const reason = health.kind === 'healthy' ? 'its log is corrupt' : health.reason
  const isDamage = raft.isRepairing || (health.kind === 'unfit' && health.trouble.kind !== 'refused')
  const message = `the local replica of group ${id} cannot be backed up: ${reason}`
  throw storageError(isDamage ? 'backupSourceDamaged' : 'groupUnavailable', {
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
  const command =
    group.id === CONTROL_GROUP ? { kind: 'read' } : { kind: 'client', args: ['dbsize'], session: null }
  return new Promise((resolve) => {
    group.query(command, { reply: () => resolve(null), fail: resolve })
  })
}
