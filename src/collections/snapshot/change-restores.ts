/**
 * The state machine of restore jobs. Pure.
 *
 * A job owns a collection id that no client can name. The entry that ends the job either publishes that id in the collection
 * catalog or adds it to the dropped collections, whose shards are then emptied and reject late imports.
 */

import { serialOf } from '../../base/buckets.ts'
import { exceededSize, refuseAnotherCollection } from '../catalog/catalog-limits.ts'
import { type Refusal, refuse } from '../catalog/change.ts'
import { notFound } from '../catalog/change-collections.ts'
import { type Collection, type Collections, collectionNamed, databaseNamed } from '../catalog/collections.ts'
import { allocateCollectionId } from '../catalog/hash-tag.ts'
import { completeJob, isActive, type JobUpdate, newJob, updateJob } from '../jobs/job.ts'
import type { ChangeContext, ChangeOf, SnapshotOutcome } from './snapshot-change.ts'
import { type QualifiedName, type RestoreJob, replaceById } from './snapshot-state.ts'

const ACTIVE_JOBS_MAX = 128
const ENDED_JOBS_MAX = 512
const JOB_RETENTION_MS = 3 * 3_600_000

export function beginRestore(
  { state, collections, timeMs }: ChangeContext,
  id: number,
  { source, sourceName, target, shardCount, slot }: ChangeOf<'restore'>,
): SnapshotOutcome {
  const refusal = refuseTarget(collections, target)
  if (refusal !== null) return refusal
  const active = state.jobs.filter(isActive)
  const rival = active.find((job) => isSameName(job.target, target))
  if (rival !== undefined)
    return refuse('collectionExists', `${alreadyExists(target)}: restore job ${rival.id} is creating it`)
  if (active.length >= ACTIVE_JOBS_MAX)
    return refuse(
      'limitExceeded',
      `the cluster has reached its limit of ${ACTIVE_JOBS_MAX} unfinished restore jobs`,
    )
  const collectionId = allocateCollectionId(collections, slot)
  if (typeof collectionId !== 'number') return collectionId
  const job: RestoreJob = { ...newJob(id, timeMs), source, sourceName, target, collectionId, shardCount }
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
  const dropped = [...collections.dropped, { id: job.collectionId, shardCount: job.shardCount }]
  return { state: next, collections: { ...collections, dropped } }
}

export function publishRestore(
  context: ChangeContext,
  { job: id, epoch, descriptor, restoredNext }: ChangeOf<'publish'>,
): SnapshotOutcome {
  const { state, collections, timeMs } = context
  const running = state.jobs.find((one) => one.id === id)
  const job = running === undefined ? null : completeJob(running, epoch, timeMs)
  if (job === null) return { state }
  const snapshot = state.snapshots.find(
    (one) => job.source.kind === 'snapshot' && one.id === job.source.snapshot,
  )
  const restored: Collection = {
    ...descriptor.collection,
    id: job.collectionId,
    database: job.target.database,
    name: job.target.collection,
    loaded: null,
    restoredNext,
    ...(context.recordsSource === true && { restoredFrom: snapshot?.ownerId ?? descriptor.collection.id }),
    // The new shards do not record which keys clients have chosen.
    minRowId: Math.max(descriptor.nextRowId, descriptor.collection.constraints?.givenKeysEnd ?? 0),
    createdMs: timeMs,
    updatedMs: timeMs,
    request: `restore ${id}`,
  }
  // Restored rows keep their partition ids and generated keys, which another cluster may have allocated, so advance the id
  // counters past them.
  const published: Collections = {
    ...collections,
    nextId: Math.max(collections.nextId, descriptor.nextId),
    nextRowId: Math.max(collections.nextRowId, descriptor.nextRowId),
    collections: [...collections.collections, restored],
  }
  const refusal = refuseTarget(collections, job.target) ?? refuseOversized(collections, published)
  if (refusal !== null) return updateRestore(context, id, { kind: 'fail', epoch, reason: refusal.message })
  return {
    state: { ...state, published: state.published + 1, jobs: replaceById(state.jobs, job) },
    collections: published,
  }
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

function refuseTarget(collections: Collections, target: QualifiedName): Refusal | null {
  const { database, collection } = target
  if (databaseNamed(collections, database) === null) return notFound(collections, database, collection)
  if (collectionNamed(collections, database, collection) !== null)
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
