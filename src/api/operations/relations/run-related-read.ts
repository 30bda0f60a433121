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
import { clockOffsetOf, sleep } from '../../../env/clock.ts'
import { randomHex } from '../../../env/random.ts'
import { type Call, type OfTable, readSignal } from '../../../server/tables/call/call.ts'
import { authorizeRelated, relatedTables } from '../../../server/tables/call/related-tables.ts'
import { snapshotRequest } from '../../../server/tables/reader/open-snapshot.ts'
import { BriefReader, NOT_BRIEF } from '../../../server/tables/service/brief-reads.ts'
import { GatewayStore, runOnGateway } from '../../../server/tables/store/gateway-store.ts'
import { ShardAttempt } from '../../../server/tables/store/shard-attempt.ts'
import type { PlannedRelatedRead } from '../../../server/views/planned-related.ts'
import { servedSteps } from '../../../server/views/related-reads.ts'
import type { ForwardedRequest, SnapshotUse } from '../../../server/views/view-messages.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { executeProgram } from '../../../state/tables/executor/execute.ts'
import type { TableLayout } from '../../../state/tables/executor/table.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { decodeByteString, EncodedValue, encodeIfPlain } from '../../../state/tables/values/value-codec.ts'
import { FORWARDED_BYTES_MAX } from '../../arguments.ts'
import { type ReadToken, requireCovered, requireSnapshotId } from '../reads/read-only-operations.ts'
import { snapshotReader, snapshotUseOf } from '../reads/snapshot-reader.ts'
import { planForwardedRelated, planRelatedProgram, type RelatedArguments } from './related-program.ts'

export type RelatedOptions = {
  /** The result may be an `EncodedValue`, which only a transport can use. */
  readonly acceptsEncoded?: boolean | undefined
  /** The snapshot of a read-only transaction. */
  readonly token?: ReadToken | undefined
}

/** The tables of one attempt, and the names under which the client knows them. */
type Resolved = {
  readonly call: Call
  readonly tables: readonly Table[]
  readonly targets: readonly OfTable[]
}
type Target = {
  readonly shard: ByteString
  readonly layout: TableLayout
  sequence: number | null
  readonly snapshot: SnapshotUse | undefined
  readonly number: number
}
type Shard = PlannedRelatedRead['shards'][number]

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
  read: RelatedArguments,
  { acceptsEncoded, token }: RelatedOptions = {},
): Promise<unknown> {
  const others = targets.slice(1)
  // A read of a batch must not wait. If it lacks a grant, `relatedTables` throws, and the client sends it alone.
  const authorizing = call.reader instanceof BriefReader ? null : authorizeRelated(call, others)
  if (authorizing !== null) await authorizing
  const resolved = { call, tables: [table, ...relatedTables(call, others)], targets }
  const isSimple = token === undefined && resolved.tables.every(({ shardCount }) => shardCount === 1)
  const planned = isSimple ? null : planRelatedProgram(call, resolved.tables, read)
  const shards = planned?.shards ?? [...new Set(resolved.tables)].map((one) => ({ table: one, number: 0 }))
  if (planned?.shards.length === 0) return runProgram(resolved, planned, null)
  if (token === undefined) observeSlots(call, shards)
  else {
    for (const { table: one, shardValues } of planned?.accesses ?? [])
      requireCovered(call, token, one, shardValues)
    // A read with relations uses one snapshot, so it refuses the token of an export, which has several.
    const single = { ...token, others: [] }
    for (const one of shards) requireSnapshotId(call, single, one.table, shardOf(one))
  }
  const answer = await forward(resolved, shards, read, token?.id)
  if (answer !== null) return acceptsEncoded ? new EncodedValue(answer) : decodeByteString(answer)
  if (call.reader instanceof BriefReader) throw NOT_BRIEF
  // The commit checks a preview, so that needs no snapshot.
  if (token !== undefined || read[2] !== undefined)
    return runProgram(resolved, planned ?? planRelatedProgram(call, resolved.tables, read), token?.id ?? null)
  return runInOwnSnapshot(resolved, read)
}

function shardOf({ table, number }: Shard): ByteString {
  return tableLayoutOf(table).shards[number] as ByteString
}

/** The read shows one moment only while its tables share a group, so it pins their key slots. */
function observeSlots({ crossSlotCalls }: Call, shards: readonly Shard[]): void {
  if (crossSlotCalls.isObserving)
    crossSlotCalls.observe(shards.map((one) => ({ table: one.table.name, shard: shardOf(one) })))
}

function useOf({ call, tables, targets }: Resolved, id: string, table: Table): SnapshotUse {
  return snapshotUseOf(call, id, table, targets[tables.indexOf(table)] as OfTable)
}

/** Resolves with the encoded result, or with null unless the views of this node have answered. */
async function forward(
  resolved: Resolved,
  shards: readonly Shard[],
  read: RelatedArguments,
  snapshotId: string | undefined,
): Promise<ByteString | null> {
  const { call, tables } = resolved
  const { reader, feeds, tracked, earlySequences } = call
  const encoded = encodeIfPlain(read)
  if (encoded === null || encoded.length > FORWARDED_BYTES_MAX) return null
  const targets: Target[] = []
  const waits: Promise<unknown>[] = []
  for (const { table, number } of shards) {
    const shard = shardOf({ table, number })
    const feed = feeds.feedOf(shard)
    if (feed === null) return null
    const snapshot = snapshotId === undefined ? undefined : useOf(resolved, snapshotId, table)
    targets.push({ shard, layout: tableLayoutOf(table), sequence: feed.currentSequence, snapshot, number })
  }
  for (const target of snapshotId === undefined ? targets : []) {
    if (target.sequence !== null) continue
    const sequence = earlySequences.of(target.layout.id, target.number) ?? reader.nextSequence(target.shard)
    waits.push(sequence.then((next) => (target.sequence = next)))
  }
  if (waits.length > 0) await Promise.all(waits)
  earlySequences.discard()
  const [first] = targets as [Target]
  const request: ForwardedRequest = {
    kind: 'forwarded',
    read: encoded,
    isSearch: false,
    shard: first.shard,
    number: first.number,
    related: tables.map(({ id }) => (targets.find(({ layout }) => layout.id === id) ?? first).shard),
    nowMs: call.clock.wallMs(),
    clockOffsetMs: clockOffsetOf(call.clock),
    resultBytesMax: Number.MAX_SAFE_INTEGER,
    ...(first.snapshot && { snapshot: first.snapshot }),
  }
  const stepsOf = (): PlannedRelatedRead['steps'] => planForwardedRelated(request, tables)?.steps ?? []
  if (tracked?.isSearch === false)
    tracked.onForwarded(tables[0] as Table, first.number, () => stepsOf()[0]?.shape)
  const reply = await reader.run(request, targets, readSignal(call))
  if (reply?.kind !== 'answered') return null
  tracked?.onRelated(tables, reply.related?.steps ?? [], stepsOf)
  return reply.result
}

async function runInOwnSnapshot(first: Resolved, read: RelatedArguments): Promise<unknown> {
  const { call, targets } = first
  const { clock, router } = call
  let deadlineMs = Number.POSITIVE_INFINITY
  for (let attempt = 1, resolved = first; ; attempt++) {
    const planned = planRelatedProgram(call, resolved.tables, read)
    const [shard, ...others] = planned.shards.map(shardOf)
    if (shard === undefined || others.some((one) => router.groupOf(one) !== router.groupOf(shard)))
      return runProgram(resolved, planned, null)
    const id = await call.openSnapshot(shard, () => randomHex(call.random, 16), readSignal(call))
    try {
      return await runProgram(resolved, planned, id)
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
    resolved = { call, targets, tables: relatedTables(call, targets) }
  }
}

/** Runs the program on the gateway's thread. Without a snapshot, each read sees the latest rows. */
async function runProgram(
  resolved: Resolved,
  planned: PlannedRelatedRead,
  snapshotId: string | null,
): Promise<unknown> {
  const { call, tables } = resolved
  const { tracked } = call
  if (tracked?.isSearch === false)
    tracked.onForwarded(tables[0] as Table, planned.shards[0]?.number ?? 0, () => planned.steps[0]?.shape)
  // The steps are accounted for at the end, each with its own table.
  const untracked = { ...call, tracked: undefined, signal: readSignal(call) }
  const stores = planned.shards.map(({ table, number }, draft) => {
    const use = snapshotId === null ? null : useOf(resolved, snapshotId, table)
    const reader = use === null ? call.reader : snapshotReader(untracked, table, () => use)
    return new GatewayStore(new ShardAttempt({ ...untracked, reader }, table, number, draft), true)
  })
  call.earlySequences.discard()
  await Promise.all(stores.map(({ attempt }) => attempt.begin()))
  const execution = await runOnGateway(executeProgram(planned.program, stores), stores)
  tracked?.onRelated(tables, servedSteps(planned, execution), () => planned.steps)
  return planned.resultOf(execution)
}
