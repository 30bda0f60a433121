/**
 * The gateway's part of a read with relations (docs/internals/design/tables/relations.md). It authorizes every table, and forwards
 * the read to this node's views, which run it on one snapshot. If they cannot, the gateway runs the same program, and fetches the
 * rows from the replicas that have them: from a snapshot if the shards share a Raft group, and otherwise from the latest rows.
 *
 * Failure model: the views decline an invalid read, so the gateway reports every error. A read that loses its own snapshot starts
 * again.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { StorageError } from '../../../base/errors/errors.ts'
import { sleep } from '../../../env/clock.ts'
import { randomHex } from '../../../env/random.ts'
import { type Call, type OfTable, readSignal } from '../../../server/tables/call/call.ts'
import { authorizeRelated, relatedTables } from '../../../server/tables/call/related-tables.ts'
import { snapshotRequest } from '../../../server/tables/reader/open-snapshot.ts'
import { BriefReader, NOT_BRIEF } from '../../../server/tables/service/brief-reads.ts'
import { GatewayStore, runOnGateway } from '../../../server/tables/store/gateway-store.ts'
import { ShardAttempt } from '../../../server/tables/store/shard-attempt.ts'
import { servedSteps } from '../../../server/views/forwarded-reads.ts'
import type { PlannedRead, TableShard } from '../../../server/views/read-planner.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { executeProgram } from '../../../state/tables/executor/execute.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { decodeByteString, EncodedValue } from '../../../state/tables/values/value-codec.ts'
import type { RelatedRead } from '../../related-arguments.ts'
import type { EarlierWrites } from '../preview-plan.ts'
import { planRead, type Read } from '../reads/plan-read.ts'
import { type ReadToken, requireCovered, requireSnapshotId } from '../reads/read-only-operations.ts'
import { forwardRead } from '../reads/run-read.ts'
import { snapshotReader } from '../reads/snapshot-reader.ts'

export type RelatedOptions = {
  /** The result may be an `EncodedValue`, which only a transport can use. */
  readonly acceptsEncoded?: boolean | undefined
  /** The snapshot of a read-only transaction. */
  readonly token?: ReadToken | undefined
  /** Set for a preview in a transaction. */
  readonly earlier?: EarlierWrites | undefined
}

/**
 * Each change of a table's schema ends the snapshots that read it, and one `create` can make a change for each field. The first
 * attempts follow each other at once, and the others back off for this long, to outlast such a series. The limit is a time, because a
 * long read that always loses its snapshot would otherwise repeat all its work many times.
 */
const RETRY_MS_MAX = 7_000
const IMMEDIATE_ATTEMPTS = 3
const BACKOFF_MS_MIN = 10
const BACKOFF_MS_MAX = 1_000

/** `table` is the read's own, on which the call is authorized. `targets` names that table, and then the others. */
export async function runRelatedRead(
  call: Call,
  table: Table,
  targets: readonly OfTable[],
  related: RelatedRead,
  { acceptsEncoded, token, earlier }: RelatedOptions,
): Promise<unknown> {
  const read: Read = ['related', related, undefined, false, earlier]
  const isBrief = call.reader instanceof BriefReader
  const others = targets.slice(1)
  // A read of a batch must not wait. If it lacks a grant, `relatedTables` throws, and the client sends it alone.
  const authorizing = isBrief ? null : authorizeRelated(call, others)
  if (authorizing !== null) await authorizing
  const tables = [table, ...relatedTables(call, others)]
  const isSimple = token === undefined && tables.every(({ shardCount }) => shardCount === 1)
  const planned = isSimple ? null : planRead(call, tables, read)
  const shards = planned?.shards ?? [...new Set(tables)].map((one) => ({ table: one, number: 0 }))
  if (planned?.shards.length === 0) return runProgram(call, tables, planned)
  if (token === undefined) observeSlots(call, shards)
  else {
    for (const { table: one, shardValues } of planned?.accesses ?? [])
      requireCovered(call, token, one, shardValues)
    // A read with relations uses one snapshot, so it refuses the token of an export, which has several.
    const single = { ...token, others: [] }
    for (const one of shards) requireSnapshotId(call, single, one.table, shardOf(one))
  }
  const own = token === undefined ? call : inSnapshot(call, tables, targets, token.id)
  const result = await forwardRead(own, tables, shards, read, () => {
    if (isBrief) throw NOT_BRIEF
    // The commit checks a preview, so that needs no snapshot.
    return token === undefined && earlier === undefined
      ? runInOwnSnapshot(call, tables, targets, read)
      : runProgram(own, tables, planned ?? planRead(call, tables, read))
  })
  return result instanceof EncodedValue && !acceptsEncoded ? decodeByteString(result.bytes) : result
}

function shardOf({ table, number }: TableShard): ByteString {
  return tableLayoutOf(table).shards[number] as ByteString
}

/** The read shows one moment only while its tables share a group, so it pins their key slots. */
function observeSlots({ crossSlotCalls }: Call, shards: readonly TableShard[]): void {
  if (crossSlotCalls.isObserving)
    crossSlotCalls.observe(shards.map((one) => ({ table: one.table.name, shard: shardOf(one) })))
}

function inSnapshot(call: Call, tables: readonly Table[], targets: readonly OfTable[], id: string): Call {
  // The snapshot fixes the sequences.
  call.earlySequences.discard()
  return { ...call, reader: snapshotReader(call, tables, targets, () => id) }
}

async function runInOwnSnapshot(
  call: Call,
  firstTables: readonly Table[],
  targets: readonly OfTable[],
  read: Read,
): Promise<unknown> {
  const { clock, router } = call
  let deadlineMs = Number.POSITIVE_INFINITY
  for (let attempt = 1, tables = firstTables; ; attempt++) {
    const planned = planRead(call, tables, read)
    const [shard, ...others] = planned.shards.map(shardOf)
    if (shard === undefined || others.some((one) => router.groupOf(one) !== router.groupOf(shard)))
      return runProgram(call, tables, planned)
    const id = await call.openSnapshot(shard, () => randomHex(call.random, 16), readSignal(call))
    try {
      return await runProgram(inSnapshot(call, tables, targets, id), tables, planned)
    } catch (error) {
      if (
        !(error instanceof StorageError && error.name === 'transactionExpired') ||
        clock.monotonicMs() >= deadlineMs
      )
        throw error
    } finally {
      // If this fails, the snapshot ends by its idle timeout.
      await Promise.allSettled([call.reader.ask(shard, snapshotRequest(id, 'close'), false)])
    }
    if (attempt === IMMEDIATE_ATTEMPTS) deadlineMs = clock.monotonicMs() + RETRY_MS_MAX
    if (attempt >= IMMEDIATE_ATTEMPTS)
      await sleep(clock, Math.min(BACKOFF_MS_MAX, BACKOFF_MS_MIN * 2 ** (attempt - IMMEDIATE_ATTEMPTS)))
    await call.catalog.read()
    tables = relatedTables(call, targets)
  }
}

/** Runs the program on the gateway's thread. Without a snapshot, each read sees the latest rows. */
async function runProgram(call: Call, tables: readonly Table[], planned: PlannedRead): Promise<unknown> {
  const { tracked } = call
  if (tracked?.isSearch === false)
    tracked.onForwarded(tables[0] as Table, planned.shards[0]?.number ?? 0, () => planned.steps[0]?.shape)
  // The steps are accounted for at the end, each with its own table.
  const untracked = { ...call, tracked: undefined, signal: readSignal(call) }
  const stores = planned.shards.map(
    ({ table, number }, draft) => new GatewayStore(new ShardAttempt(untracked, table, number, draft), true),
  )
  call.earlySequences.discard()
  await Promise.all(stores.map(({ attempt }) => attempt.begin()))
  const execution = await runOnGateway(executeProgram(planned.program, stores), stores)
  tracked?.onRelated(tables, servedSteps(planned, execution), () => planned.steps)
  return planned.resultOf(execution)
}
