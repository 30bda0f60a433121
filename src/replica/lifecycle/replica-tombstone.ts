/**
 * The record that a node keeps of a replica that moved away, so that the node can host the group again under the same replica ID
 * (docs/internals/design/replica-placement.md).
 *
 * A returning replica starts one term above its tombstone, so none of its earlier votes and acknowledgements counts in a term
 * that it takes part in. It does not vote until it holds everything that a leader of such a term has committed.
 *
 * Failure model: the tombstone is durable before the replica's data is deleted. A corrupt one counts as a lost vote.
 */
import type { GroupId } from '../../base/ids.ts'
import { INDEX_ZERO, type Term } from '../../base/log-entry.ts'
import type { Disk } from '../../env/disk.ts'
import type { Engine } from '../../env/engine.ts'
import { readAdvice, writeAdvice } from '../../storage/advice-file.ts'
import { RETURNING_DETAIL, UNKNOWN_PLACE } from '../../storage/log/shared-log.ts'
import { createGroupState, NO_MEMBERSHIP, type OpenedState } from './open-group.ts'

export type ReplicaTombstone = { readonly term: number; readonly isVoteLost: boolean }

export const LOST_VOTE: ReplicaTombstone = { term: 0, isVoteLost: true }

/** Null: no replica of the group has moved away from this node. */
export async function readTombstone(disk: Disk, group: GroupId): Promise<ReplicaTombstone | null> {
  if (!(await disk.exists(fileName(group)))) return null
  const stored = await readAdvice(disk, fileName(group))
  // The file holds two copies, so that a flipped digit is detected.
  if (!Array.isArray(stored) || JSON.stringify(stored[0]) !== JSON.stringify(stored[1])) return LOST_VOTE
  const { term, isVoteLost } = (stored[0] ?? {}) as Partial<ReplicaTombstone>
  return Number.isSafeInteger(term) && typeof isVoteLost === 'boolean'
    ? { term: term as number, isVoteLost }
    : LOST_VOTE
}

export async function writeTombstone(disk: Disk, group: GroupId, tombstone: ReplicaTombstone): Promise<void> {
  const term = Math.max(tombstone.term, (await readTombstone(disk, group))?.term ?? 0)
  const copy = { term, isVoteLost: tombstone.isVoteLost }
  await writeAdvice(disk, fileName(group), [copy, copy])
  // An earlier attempt may have created the file and failed before this sync.
  await disk.syncDirectory('')
}

export async function createReturningState(
  engine: Engine,
  group: GroupId,
  { term, isVoteLost }: ReplicaTombstone,
): Promise<OpenedState> {
  const { raft, logRepair, ...empty } = await createGroupState(engine, group, NO_MEMBERSHIP)
  const hardState = { term: (term + 1) as Term, vote: null, commit: INDEX_ZERO }
  const corruption = { ...UNKNOWN_PLACE, lastSyncedIndex: INDEX_ZERO, isVoteLost, detail: RETURNING_DETAIL }
  return {
    ...empty,
    isReturning: true,
    raft: { ...raft, hardState, mayVoteFrom: INDEX_ZERO, isVoteLost },
    logRepair: [
      ...logRepair.filter(({ kind }) => kind !== 'hardState'),
      { kind: 'hardState', group, hardState },
      { kind: 'damaged', group, corruption },
    ],
  }
}

function fileName(group: GroupId): string {
  return `replica-${group}.tombstone`
}
