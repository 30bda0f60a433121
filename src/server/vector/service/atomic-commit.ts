/**
 * Plans and sends an atomic commit: checks, key commands and row changes in one log entry
 * (docs/internals/design/atomic-commits.md). The caller has authorized the checks and commands; this module authorizes the
 * row changes.
 *
 * Failure model: rejects with a `StorageError`, a `MilvusError` or `PermissionDenied`. Nothing was written unless the error
 * is `outcomeUnknown`.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { ShardStep } from '../../../kv/command.ts'
import type { CommandInfo } from '../../../kv/command-info.ts'
import { isAboutAllKeys, isScan } from '../../../kv/slots/command-slots.ts'
import { TRANSACTION_COMMANDS_MAX, WATCHED_KEYS_MAX } from '../../../kv/transaction-limits.ts'
import type { Filter } from '../../../milvus/read-plans.ts'
import { MilvusError } from '../../../milvus/status.ts'
import { TRANSACTION_BYTES_MAX } from '../../../redis/client-transaction.ts'
import type { Collection } from '../../../vector/catalog/collections.ts'
import type { Schema } from '../../../vector/schema.ts'
import { bypassedReservation, parseGuardedOutcome } from '../../../vector/shard/guarded-write.ts'
import { type Commit, type CommitOutcome, sendCommit } from '../collections/commit-router.ts'
import { bytesOfCommand } from '../collections/shard-router.ts'
import {
  CONFLICT_TIMEOUT_MS,
  guardedStep,
  LEASE_MS_MAX,
  pauseBeforeRetry,
  type ShardWrite,
} from '../collections/shard-writer.ts'
import { authorized } from './authorize.ts'
import { type Action, type Call, findCollection, type OfCollection } from './call.ts'
import { changeReceipt } from './request-tags.ts'
import { findOrFence, formerTargets } from './write-once.ts'
import { planDelete, planUpsert, type RowSource } from './write-rows.ts'

/** An upsert of no rows has null `rows`. Its collection is still resolved and authorized. */
export type RowRequest = OfCollection &
  (
    | { readonly method: 'Upsert'; readonly rows: RowSource | null }
    | { readonly method: 'Delete'; readonly filter: (schema: Schema) => Filter }
  )

export type CommitRequest = Omit<Commit, 'shards'> & {
  readonly rows: readonly RowRequest[]
  /** A delete is given as a filter instead of IDs. */
  readonly hasFilter?: boolean
}
export type CommitResult = Exclude<CommitOutcome, { readonly kind: 'shardRefused' | 'split' }>

/**
 * The maximum number of row changes per commit. Each change resolves its collection, and a change with a filter also reads
 * the collection.
 */
export const ROW_CHANGES_MAX = 1_024

const PIPELINED = { ignoresReservation: true, reportsReservation: true } as const

export async function commitAtomically(call: Call, request: CommitRequest): Promise<CommitResult> {
  validate(call, request)
  const { checks, commands, tag, position } = request
  const { clock } = call
  const startedMs = clock.monotonicMs()
  // True if a tagged attempt was rejected because its rows were reserved. A duplicate of that attempt may still be in flight, and
  // write deduplication would not keep it from being applied.
  let mayApplyLater = false
  try {
    for (let nowMs = startedMs; nowMs - startedMs < CONFLICT_TIMEOUT_MS; nowMs = clock.monotonicMs()) {
      const writes = await planShards(call, request)
      if (writes === null) continue
      await position?.reached
      const isPipelined = mayPipeline(call, request, writes)
      const guards = nowMs - startedMs >= LEASE_MS_MAX ? { ignoresReservation: true } : {}
      const shards = writes.map((write) => guardedStep(write, isPipelined ? PIPELINED : guards))
      // Do not send an empty commit: the group would interpret it as a fence.
      if (checks.length + commands.length + shards.length === 0)
        return { kind: 'committed', shardReplies: [], replies: [] }
      requireWithinLimit(request, shards)
      const sent = sendCommit(call.router, { checks, commands, shards, tag, position })
      if (isPipelined) position?.release()
      const outcome = await sent
      if (outcome.kind === 'committed') trackContention(call, writes, outcome.shardReplies)
      if (outcome.kind === 'error' && mayApplyLater) throw new Error(outcome.text)
      if (outcome.kind !== 'shardRefused') {
        mayApplyLater = false
        if (outcome.kind === 'split') throw storageError('crossGroup')
        return outcome
      }
      const { kind } = parseGuardedOutcome(outcome.reply)
      if (kind === 'dropped')
        throw new MilvusError('collectionNotFound', 'a collection was dropped during the commit')
      mayApplyLater ||= kind === 'reserved' && tag !== null
      await pauseBeforeRetry(call, startedMs)
    }
    throw storageError('overloaded', {
      message: `the commit conflicted with concurrent writes to the same rows for ${CONFLICT_TIMEOUT_MS / 1_000} s`,
      hint: 'Retry, or delete rows by their IDs instead of by a filter.',
    })
  } catch (error) {
    throw mayApplyLater ? storageError('outcomeUnknown', { cause: error }) : error
  }
}

/**
 * Whether later commands may follow the commit into the log before its outcome is known. It must then never be planned again, so
 * it bypasses row reservations. After a shard reports that, its next commit honours them, so that no update starves.
 */
function mayPipeline(
  { writer, clusterVersion }: Call,
  { position, hasFilter }: CommitRequest,
  writes: readonly ShardWrite[],
): boolean {
  if (position === undefined || hasFilter === true) return false
  if (writes.length > 0 && clusterVersion() < FEATURE_VERSIONS.reservationReport) return false
  return writes.every(
    ({ shard, guards }) => guards.unchangedSince === undefined && !writer.contendedShards.has(shard),
  )
}

function trackContention(
  { writer }: Call,
  writes: readonly ShardWrite[],
  replies: readonly ByteString[],
): void {
  for (const [at, { shard }] of writes.entries()) {
    if (bypassedReservation(replies[at] ?? '')) writer.contendedShards.add(shard)
    else writer.contendedShards.delete(shard)
  }
}

function validate({ clusterVersion }: Call, { checks, commands, rows }: CommitRequest): void {
  if (clusterVersion() < FEATURE_VERSIONS.atomicCommits)
    throw storageError('clusterVersionTooLow', {
      message: `an atomic commit requires cluster version ${FEATURE_VERSIONS.atomicCommits}, but the cluster is at version ${clusterVersion()}`,
    })
  requireAtMost(checks.length, WATCHED_KEYS_MAX, 'checks')
  requireAtMost(commands.length, TRANSACTION_COMMANDS_MAX, 'commands')
  requireAtMost(rows.length, ROW_CHANGES_MAX, 'row changes; pass many rows to one change')
  for (const { info } of commands) {
    const reason = reasonToExclude(info)
    if (reason !== null)
      throw new MilvusError(
        'parameterInvalid',
        `'${info.name}' cannot be part of an atomic commit: ${reason}`,
      )
  }
}

function reasonToExclude(info: CommandInfo): string | null {
  // The leader replaces a command that contains a script with the script's effects, which would lose the rows.
  if (info.docs.group === 'scripting') return 'use plain commands and checks instead of a script'
  return isAboutAllKeys(info) || isScan(info) ? 'it spans all groups; send it separately' : null
}

function requireAtMost(count: number, max: number, what: string): void {
  if (count > max) throw new MilvusError('parameterInvalid', `an atomic commit has at most ${max} ${what}`)
}

function requireWithinLimit({ checks, commands }: CommitRequest, shards: readonly ShardStep[]): void {
  const bytes = bytesOfCommand(checks, [...commands, ...shards])
  requireAtMost(bytes, TRANSACTION_BYTES_MAX, 'bytes; split it')
}

/**
 * Plans one write for each affected shard, or none if a former target of a name has applied the commit. Every attempt resolves the
 * collections and checks the grants again. Returns null if a name may have moved between the lookups of two changes.
 */
async function planShards(
  outer: Call,
  { checks, commands, rows }: CommitRequest,
): Promise<readonly ShardWrite[] | null> {
  // The session that deduplicates a commit without keys is in the slot of a shard, which changes when a name moves.
  const needsReceipt =
    checks.length + commands.length === 0 &&
    outer.requestId !== undefined &&
    outer.clusterVersion() >= FEATURE_VERSIONS.nameChanges
  const targets = new Map<string, number>()
  const versions = new Set<number>()
  const fences = new Map<number, Promise<boolean>>()
  let hasMoved = false
  const fenceOnce = (former: Collection, version: number): Promise<boolean> => {
    const applied = fences.get(former.id) ?? findOrFence(outer, former, changeReceipt(outer), version)
    fences.set(former.id, applied)
    return applied
  }
  const plan: Action<RowRequest, readonly ShardWrite[] | 'reassigned' | 'applied'> = async (call, change) => {
    const catalog = await call.catalog.read()
    versions.add(catalog.version)
    const formers = needsReceipt ? formerTargets(call, catalog, change) : null
    if (formers !== null) {
      hasMoved = true
      const applied = await Promise.all(formers.map((former) => fenceOnce(former, catalog.version)))
      if (applied.includes(true)) return 'applied'
    }
    const collection = findCollection(catalog, call, change)
    const name = `${collection.database}.${change.collection_name}`
    if ((targets.get(name) ?? collection.id) !== collection.id) return 'reassigned'
    targets.set(name, collection.id)
    return planChange(call, collection, change)
  }
  const planned = await Promise.all(rows.map((change) => authorized(change.method, plan)(outer, change)))
  if (!planned.every((writes) => typeof writes !== 'string')) return planned.includes('applied') ? [] : null
  // The fences and all writes must have one catalog version.
  if (hasMoved && versions.size > 1) return null
  const combined = [...Map.groupBy(planned.flat(), ({ shard }) => shard)].map(([shard, writes]) =>
    combine(shard, writes),
  )
  if (!needsReceipt) return combined
  const catalogVersion = Math.min(...versions)
  const request = { id: changeReceipt(outer), delivery: null, result: 0, catalogVersion }
  return combined.map((write) => ({ ...write, guards: { ...write.guards, request } }))
}

async function planChange(
  call: Call,
  collection: Collection,
  change: RowRequest,
): Promise<readonly ShardWrite[]> {
  if (change.method === 'Delete') return planDelete(call, collection, change.filter(collection.schema))
  return change.rows === null ? [] : planUpsert(collection, change.rows)
}

/**
 * Merges the writes to one shard. Deletes by filter go first, because a filter matches the rows as they were before the
 * commit.
 */
function combine(shard: ByteString, writes: readonly ShardWrite[]): ShardWrite {
  const filtered = writes.filter(({ guards }) => guards.unchangedSince !== undefined)
  const blind = writes.filter(({ guards }) => guards.unchangedSince === undefined)
  const { keyField } = (writes[0] as ShardWrite).guards
  const unchangedSince = Math.min(...filtered.map(({ guards }) => guards.unchangedSince as number))
  return {
    shard,
    batches: [...filtered, ...blind].flatMap(({ batches }) => batches),
    guards: filtered.length === 0 ? { keyField } : { keyField, unchangedSince },
  }
}
