/**
 * The last steps of a restore that replaces a live collection (docs/internals/design/collections/rebuilds.md#replacements). Pure.
 *
 * The live collection accepts writes until just before the switch, and none of them may be lost. The entry that moves the name to
 * the restored rows therefore also captures a snapshot of the replaced rows, and completes the job. Every step is idempotent, and a
 * step that is refused fails the job, which leaves the live collection as it was.
 */

import { refuse } from '../catalog/change.ts'
import { beginStaging, switchCollections } from '../catalog/change-rebuilds.ts'
import { type Collection, collectionWithId } from '../catalog/collections.ts'
import { constraintsOf } from '../catalog/constraints.ts'
import { withFormerNames } from '../catalog/former-names.ts'
import { completeJob, isOwnedBy } from '../jobs/job.ts'
import { addRestored, updateRestore } from './change-restores.ts'
import { changeSnapshots, markRebuilt } from './change-snapshots.ts'
import type {
  ChangeContext,
  ChangeOf,
  ReplacementStep,
  RestoredCopy,
  SnapshotOutcome,
} from './snapshot-change.ts'
import {
  type CollectionSnapshotState,
  type Replacement,
  type RestoreJob,
  replaceById,
} from './snapshot-state.ts'

export type ReplacingJob = RestoreJob & { readonly replaces: Replacement }
export type StagedPair = { readonly live: Collection; readonly staging: Collection }

export const REPLACEMENT_ENDED =
  'the replacement was abandoned, because the cluster was unavailable for too long or the collection was dropped'

export function isReplacing(job: RestoreJob | undefined): job is ReplacingJob {
  return job?.replaces !== undefined
}

/** The name of the snapshot that keeps the rows which the job replaces. */
export function replacedSnapshotName({ id }: RestoreJob): string {
  return `before_restore_${id}`
}

/** The job's two collections. Null before it is staged, and after the switch, an abort or a drop. */
export function stagedPair(collections: ChangeContext['collections'], job: ReplacingJob): StagedPair | null {
  const live = collectionWithId(collections, job.replaces.collectionId)
  const staging = collectionWithId(collections, job.collectionId)
  return staging !== null && live?.stagingId === staging.id ? { live, staging } : null
}

export function changeReplacement(
  context: ChangeContext,
  { job: id, epoch, step }: ChangeOf<'replace'>,
): SnapshotOutcome {
  const job = context.state.jobs.find((one) => one.id === id)
  if (!isReplacing(job) || !isOwnedBy(job, epoch)) return { state: context.state }
  const outcome = applyStep(context, job, step)
  return 'refusal' in outcome
    ? updateRestore(context, id, { kind: 'fail', epoch, reason: outcome.message })
    : outcome
}

function applyStep(context: ChangeContext, job: ReplacingJob, step: ReplacementStep): SnapshotOutcome {
  if (step.kind === 'stage' && !job.replaces.isStaged) return stage(context, job, step)
  const pair = stagedPair(context.collections, job)
  if (pair === null) return refuse('rebuildAborted', REPLACEMENT_ENDED)
  if (step.kind === 'switch') return switchRows(context, job, pair, step)
  if (step.kind === 'beginSnapshot' && job.replaces.snapshot === undefined) return beginSnapshot(context, job)
  return { state: context.state }
}

function stage(context: ChangeContext, job: ReplacingJob, copy: RestoredCopy): SnapshotOutcome {
  // No client can create a collection with this name.
  const added = addRestored(context, job, copy, `${job.target.collection}#restore-${job.id}`)
  if ('refusal' in added) return added
  const live = collectionWithId(added.collections, job.replaces.collectionId) as Collection
  const staged = beginStaging(added.collections, live, loadedLike(live, added.restored), context.timeMs)
  if ('refusal' in staged) return staged
  return { state: withProgress(context.state, job, { isStaged: true }), ...staged }
}

function beginSnapshot(context: ChangeContext, job: ReplacingJob): SnapshotOutcome {
  const begun = changeSnapshots(context, {
    kind: 'begin',
    request: `restore ${job.id}`,
    name: replacedSnapshotName(job),
    description: `the rows that restore job ${job.id} replaced with ${job.sourceName}`,
    collectionId: job.replaces.collectionId,
  })
  return 'refusal' in begun
    ? begun
    : { state: withProgress(begun.state, job, { snapshot: context.state.nextId }) }
}

function switchRows(
  context: ChangeContext,
  job: ReplacingJob,
  { live, staging }: StagedPair,
  { keyFloor, copiedNext }: Extract<ReplacementStep, { readonly kind: 'switch' }>,
): SnapshotOutcome {
  const { collections, timeMs } = context
  const { snapshot } = job.replaces
  const completed = completeJob(job, job.epoch, timeMs)
  if (completed === null || snapshot === undefined) return { state: context.state }
  const captured = changeSnapshots(context, { kind: 'capture', snapshot })
  if ('refusal' in captured) return captured
  const restored: Collection = {
    ...loadedLike(live, staging),
    description: live.description,
    consistencyLevel: live.consistencyLevel,
    // The cluster's counter never repeats a generated key. This floor also skips the keys that clients chose in the replaced rows.
    minRowId: Math.max(staging.minRowId ?? 0, keyFloor, constraintsOf(live).givenKeysEnd ?? 0),
    ...(copiedNext && { copiedNext }),
  }
  const switched = switchCollections(collections, live, restored, timeMs).collections
  const state = markRebuilt(captured.state, live.id, staging.id)
  return {
    ...captured,
    state: { ...state, jobs: replaceById(state.jobs, completed) },
    collections: withFormerNames(collections, switched, timeMs),
  }
}

/** Loads the restored collection if the live one is loaded, so that its readers continue after the switch. */
function loadedLike(live: Collection, restored: Collection): Collection {
  if (live.loaded === null) return restored
  const { loadsOnUse: _loadsOnUse, ...rest } = restored
  return { ...rest, loaded: restored.partitions.map(({ id }) => id) }
}

function withProgress(
  state: CollectionSnapshotState,
  job: ReplacingJob,
  progress: Partial<Replacement>,
): CollectionSnapshotState {
  return { ...state, jobs: replaceById(state.jobs, { ...job, replaces: { ...job.replaces, ...progress } }) }
}
