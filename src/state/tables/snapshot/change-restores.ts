/**
 * The state machine of restore jobs. Pure.
 *
 * A job owns a collection id that no client can name. The entry that ends the job either publishes that id in the collection
 * catalog or adds it to the dropped collections, whose shards are then emptied and reject late imports.
 */

import assert from 'node:assert/strict'
import { serialOf } from '../../../base/buckets.ts'
import { exceededSize, refuseAnotherCollection } from '../catalog/catalog-limits.ts'
import { type Refusal, refuse } from '../catalog/change.ts'
import { notFound } from '../catalog/change-collections.ts'
import { changeRebuild } from '../catalog/change-rebuilds.ts'
import { type Collection, type Collections, collectionNamed, databaseNamed } from '../catalog/collections.ts'
import { allocateCollectionId } from '../catalog/hash-tag.ts'
import { refuseReplacing } from '../catalog/kept-references.ts'
import { NO_ROW_MARKS } from '../catalog/row-marks.ts'
import { completeJob, isActive, type JobUpdate, newJob, updateJob } from '../jobs/job.ts'
import type { ChangeContext, ChangeOf, RestoredCopy, SnapshotOutcome } from './snapshot-change.ts'
import {
  type CollectionSnapshot,
  type QualifiedName,
  type Replacement,
  type RestoreJob,
  replaceById,
} from './snapshot-state.ts'

const ACTIVE_JOBS_MAX = 128
const ENDED_JOBS_MAX = 512
const JOB_RETENTION_MS = 3 * 3_600_000

export function beginRestore(
  { state, collections, timeMs, clockOffsetMs }: ChangeContext,
  id: number,
  { source, sourceName, target, shardCount, slot, replaces, omittedReferences }: ChangeOf<'restore'>,
): SnapshotOutcome {
  const refusal = refuseTarget(collections, target, replaces)
  if (refusal !== null) return refusal
  const active = state.jobs.filter(isActive)
  const rival = active.find((job) => isSameName(job.target, target))
  if (rival !== undefined)
    return refuse(
      'collectionExists',
      `${alreadyExists(target)}: restore job ${rival.id} is ${rival.replaces ? 'replacing' : 'creating'} it`,
    )
  if (active.length >= ACTIVE_JOBS_MAX)
    return refuse(
      'limitExceeded',
      `the cluster has reached its limit of ${ACTIVE_JOBS_MAX} unfinished restore jobs`,
    )
  const collectionId = allocateCollectionId(collections, slot)
  if (typeof collectionId !== 'number') return collectionId
  const job: RestoreJob = {
    ...newJob(id, timeMs),
    source,
    sourceName,
    target,
    collectionId,
    shardCount,
    ...(replaces && { replaces }),
    ...(omittedReferences && { omittedReferences }),
    ...(clockOffsetMs !== undefined && { clockOffsetMs }),
  }
  return {
    state: { ...state, jobs: [...state.jobs, job] },
    collections: { ...collections, nextId: serialOf(collectionId) + 1 },
  }
}

export function updateRestore(
  { state, collections, timeMs }: ChangeContext,
  id: number,
  update: JobUpdate,
): SnapshotOutcome {
  const job = state.jobs.find((one) => one.id === id)
  if (job === undefined) return { state }
  const updated = updateJob(job, update, timeMs)
  if (updated === job) return { state }
  const next = { ...state, jobs: replaceById(state.jobs, updated) }
  if (updated.state !== 'Failed') return { state: next }
  if (job.replaces?.isStaged)
    return abortReplacement({ state: next, collections, timeMs }, job.collectionId, job.replaces)
  const dropped = [...collections.dropped, { id: job.collectionId, shardCount: job.shardCount }]
  return { state: next, collections: { ...collections, dropped } }
}

/** Drops the staging collection, which makes the live one writable again, and discards the unfinished snapshot. */
function abortReplacement(
  { state, collections, timeMs }: ChangeContext,
  stagingId: number,
  replaces: Replacement,
): SnapshotOutcome {
  const snapshots = state.snapshots.map(
    (one): CollectionSnapshot => (one.id === replaces.snapshot ? { ...one, phase: 'DELETING' } : one),
  )
  const aborted = changeRebuild(
    collections,
    { kind: 'rebuild', source: replaces.collectionId, target: stagingId, step: { kind: 'abort' } },
    timeMs,
  )
  assert('collections' in aborted, 'an abort is never refused')
  return { state: { ...state, snapshots }, collections: aborted.collections }
}

export function publishRestore(
  context: ChangeContext,
  { job: id, epoch, ...copy }: ChangeOf<'publish'>,
): SnapshotOutcome {
  const { state, timeMs } = context
  const running = state.jobs.find((one) => one.id === id)
  const job = running === undefined ? null : completeJob(running, epoch, timeMs)
  if (job === null) return { state }
  const added = addRestored(context, job, copy, job.target.collection)
  if ('refusal' in added) return updateRestore(context, id, { kind: 'fail', epoch, reason: added.message })
  return {
    state: { ...state, published: state.published + 1, jobs: replaceById(state.jobs, job) },
    collections: added.collections,
  }
}

/** Adds the job's collection to the catalog under `name`, after checking the job's target again. */
export function addRestored(
  context: ChangeContext,
  job: RestoreJob,
  { descriptor, restoredNext }: RestoredCopy,
  name: string,
): { readonly collections: Collections; readonly restored: Collection } | Refusal {
  const { state, collections, timeMs } = context
  const snapshot = state.snapshots.find(
    (one) => job.source.kind === 'snapshot' && one.id === job.source.snapshot,
  )
  const restored: Collection = {
    ...descriptor.collection,
    id: job.collectionId,
    database: job.target.database,
    name,
    loaded: null,
    ...(context.marksRows === true && { rowMarks: NO_ROW_MARKS }),
    ...(context.loadsOnUse === true && { loadsOnUse: true }),
    restoredNext,
    ...(context.recordsSource === true && { restoredFrom: snapshot?.ownerId ?? descriptor.collection.id }),
    // The new shards do not record which keys clients have chosen.
    minRowId: Math.max(descriptor.nextRowId, descriptor.collection.constraints?.givenKeysEnd ?? 0),
    createdMs: timeMs,
    updatedMs: timeMs,
    request: `restore ${job.id}`,
  }
  // Restored rows keep their partition ids and generated keys, which another cluster may have allocated, so advance the id
  // counters past them.
  const published: Collections = {
    ...collections,
    nextId: Math.max(collections.nextId, descriptor.nextId),
    nextRowId: Math.max(collections.nextRowId, descriptor.nextRowId),
    collections: [...collections.collections, restored],
  }
  const refusal =
    refuseTarget(collections, job.target, job.replaces) ?? refuseOversized(collections, published)
  return refusal ?? { collections: published, restored }
}

export function retainedJobs(jobs: readonly RestoreJob[], timeMs: number): readonly RestoreJob[] {
  const recent = jobs.filter(({ endedMs }) => endedMs !== null && timeMs < endedMs + JOB_RETENTION_MS)
  const kept = new Set(
    recent.sort((left, right) => Number(left.endedMs) - Number(right.endedMs)).slice(-ENDED_JOBS_MAX),
  )
  return jobs.filter((job) => isActive(job) || kept.has(job))
}

export function isSameName(left: QualifiedName, right: QualifiedName): boolean {
  return left.database === right.database && left.collection === right.collection
}

function refuseTarget(
  collections: Collections,
  target: QualifiedName,
  replaces: Replacement | undefined,
): Refusal | null {
  const { database, collection } = target
  if (databaseNamed(collections, database) === null) return notFound(collections, database, collection)
  const live = collectionNamed(collections, database, collection)
  if (replaces !== undefined) {
    if (live?.id !== replaces.collectionId)
      return refuse(
        'collectionNotFound',
        `collection ${collection} was dropped, renamed or rebuilt during the restore`,
      )
    if (live.stagingId !== undefined)
      return refuse(
        'invalid',
        `collection ${collection} is being rebuilt or replaced; restore it when that has ended`,
      )
    const breaking = refuseReplacing(collections, live)
    if (breaking !== null) return breaking
  } else if (live !== null)
    return refuse('collectionExists', `${alreadyExists(target)}; restore under another name`)
  return refuseAnotherCollection(collections)
}

function refuseOversized(before: Collections, after: Collections): Refusal | null {
  const exceeded = exceededSize(before, after)
  return exceeded === null ? null : refuse('limitExceeded', `${exceeded}; drop a collection first`)
}

function alreadyExists({ database, collection }: QualifiedName): string {
  return `collection ${collection} already exists in database ${database}`
}
