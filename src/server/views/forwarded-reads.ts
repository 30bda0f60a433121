/**
 * Plans and runs the reads that the library forwards to the views, and encodes their results for the client
 * (docs/internals/design/tables/transactions.md#forwarded-reads).
 *
 * A row read becomes a program for the executor. A search or an aggregate becomes the request that a gateway would send for it. From
 * there on the view treats both requests alike, so they share index lookups, time slices and memory limits.
 *
 * Failure model: as in run-program.ts, the view declines a read that is invalid, or whose tables have changed. The gateway then plans
 * it, and reports the error.
 */

import type { ByteString } from '../../base/bytes.ts'
import { UNLEASED_BYTES_MAX } from '../../base/memory-plan.ts'
import { expiredBefore } from '../../state/tables/catalog/row-life.ts'
import type { Table } from '../../state/tables/catalog/tables.ts'
import { rowsBytes } from '../../state/tables/columns/rows-codec.ts'
import type { Task } from '../../state/tables/common/task.ts'
import type { Execution } from '../../state/tables/executor/program.ts'
import { tableLayoutOf } from '../../state/tables/executor/table.ts'
import { blockBytes } from '../../state/tables/values/row-block.ts'
import { aggregateBytes } from '../../state/tables/view/group-table.ts'
import type { SegmentSnapshot } from '../../state/tables/view/segment.ts'
import type { Hosted } from './answer-request.ts'
import { shapeKeyOf } from './query-shape.ts'
import type { PlannedRead, PlannedRequest, ReadPlanner, ReadStep } from './read-planner.ts'
import { type Answer, runProgram } from './run-program.ts'
import {
  DECLINED,
  type ForwardedRequest,
  type ServedStep,
  type ShardDefinition,
  type ViewReply,
  type ViewRequest,
} from './view-messages.ts'
import type { ViewPins } from './view-pins.ts'
import type { Run, ViewStore } from './view-store.ts'

/** The rows of a forwarded read up to this size are encoded for the client here, without a memory lease. */
const ANSWERED_BYTES_MAX = 16 * 1024

type Views = ReadonlyMap<ByteString, Hosted>
type Forwarded = ForwardedRequest & Pick<ViewRequest, 'client' | 'isBrief'>

/** Returns null if the read is invalid, or unless this node has a view of each of its tables. */
export function planOnViews(
  request: ForwardedRequest,
  planner: ReadPlanner,
  views: Views,
): PlannedRead | PlannedRequest | null {
  const tables = (request.related ?? [request.shard]).map((shard) => views.get(shard)?.definition.table)
  return tables.includes(undefined) ? null : planner.plan(request, tables as Table[])
}

/** Runs a row read. A large result or a slow scan gets the reply of a program, which the gateway accounts for. */
export function runForwarded(
  request: Forwarded,
  planned: PlannedRead,
  { planner, views, pins }: { planner: ReadPlanner; views: Views; pins: ViewPins },
  checkCancelled: () => void,
): Task<ViewReply> {
  const { snapshot, nowMs, clockOffsetMs, resultBytesMax } = request
  const shards: ByteString[] = []
  const revisions: number[] = []
  for (const { table, number } of planned.shards) {
    shards.push(tableLayoutOf(table).shards[number] as ByteString)
    revisions.push(table.schema.revision ?? 0)
  }
  const answer: Answer = (execution, stores, run) =>
    planned.accesses === undefined
      ? answerRows(request, planned, planner, execution, stores[0] as ViewStore, run)
      : answerRelated(planned, planner, execution, run)
  const program = { program: planned.program, shards, revisions, nowMs, clockOffsetMs, resultBytesMax }
  if (snapshot === undefined) return runProgram(program, views, checkCancelled, answer)
  const pinned = new Map<ByteString, readonly SegmentSnapshot[]>()
  const pinFrom = (at: number): Task<ViewReply> => {
    const shard = shards[at]
    if (shard === undefined) return runProgram(program, views, checkCancelled, answer, pinned)
    return pins.read(snapshot.id, shard, views.get(shard)?.view, (snapshots) => {
      pinned.set(shard, snapshots)
      return pinFrom(at + 1)
    })
  }
  return pinFrom(0)
}

function answerRows(
  request: Forwarded,
  planned: PlannedRead,
  planner: ReadPlanner,
  execution: Execution,
  { rowsExamined }: ViewStore,
  { slowScans }: Run,
): ViewReply | null {
  const effect = execution.conclusion.kind === 'done' ? execution.conclusion.effects.at(-1)?.[0] : undefined
  const bytes = effect?.rows === undefined ? aggregateBytes(effect?.groups ?? []) : blockBytes(effect.rows)
  if (slowScans.length > 0 || bytes > answeredBytesMaxOf(request)) return null
  return answered(planned, planner.encode(planned.resultOf(execution)), effect?.result ?? 0, rowsExamined)
}

/** The effect of a read with relations cannot cross the threads, so the view encodes a result of any size. */
function answerRelated(
  planned: PlannedRead,
  planner: ReadPlanner,
  execution: Execution,
  { slowScans }: Run,
): ViewReply {
  const result = execution.conclusion.kind === 'done' ? planner.encode(planned.resultOf(execution)) : null
  if (result === null) return DECLINED
  const related = { steps: servedSteps(planned, execution), slowScans }
  return { kind: 'answered', result, shapeKey: '', count: 0, rowsExamined: 0, related }
}

/** The first step, and each other step that has read rows. */
export function servedSteps({ steps }: PlannedRead, { conclusion }: Execution): ServedStep[] {
  const effect = conclusion.kind === 'done' ? conclusion.effects.at(-1)?.[0] : undefined
  const tally = effect?.related?.tally ?? []
  const served: ServedStep[] = []
  for (const [number, { table, shards, shape }] of steps.entries()) {
    const examined = tally[2 * number]
    if (examined === undefined && number > 0) continue
    const mask = shards.reduce((bits, shard) => bits | (1 << shard), 0)
    const count = (number === 0 ? effect?.result : tally[2 * number + 1]) ?? 0
    served.push([number, table.id, mask, shapeKeyOf(shape), count, examined ?? 0])
  }
  return served
}

/** Adds to the request of a search or an aggregate what a gateway would add. */
export function completeRequest(
  forwarded: Forwarded,
  planned: PlannedRequest,
  planner: ReadPlanner,
  definition: ShardDefinition,
): { request: ViewRequest; sinceSeconds: number; encodeReply: (reply: ViewReply) => ViewReply } {
  const { nowMs, clockOffsetMs } = forwarded
  const { table, lifeSeconds, expiryField } = definition
  // The planner builds a request for each search, so it needs no copy.
  const request: { -readonly [Name in keyof ViewRequest]: ViewRequest[Name] | undefined } = planned.request
  request.client = forwarded.client
  request.isBrief = forwarded.isBrief
  request.resultBytesMax = forwarded.resultBytesMax
  request.isMetered = true
  request.nextFieldId = table?.nextFieldId
  request.schemaRevision = table?.schema.revision ?? 0
  request.expiry = expiryField && { field: expiryField.id, nowMs }
  return {
    request: planned.request,
    sinceSeconds: expiredBefore(lifeSeconds, nowMs + clockOffsetMs),
    encodeReply(reply) {
      if (reply.kind !== 'hits' && reply.kind !== 'aggregates') return reply
      // Larger hits are left to the gateway, whose memory lease must cover them. The view has kept groups within `resultBytesMax`,
      // and only a direct read forwards an `aggregate`.
      if (reply.kind === 'hits' && rowsBytes(reply.rows) > answeredBytesMaxOf(forwarded)) return reply
      const count = reply.kind === 'hits' ? reply.rows.count : reply.groups.length
      const result = planner.encode(planned.resultOf(reply))
      return answered(planned, result, count, reply.rowsExamined ?? 0) ?? reply
    },
  }
}

/** No gateway takes over the rows of a read in a batch, so the view encodes a larger result for it. */
function answeredBytesMaxOf({ isBrief }: Forwarded): number {
  return isBrief ? UNLEASED_BYTES_MAX : ANSWERED_BYTES_MAX
}

/** Null if the result could not be encoded. */
function answered(
  { steps }: PlannedRead | PlannedRequest,
  result: ByteString | null,
  count: number,
  rowsExamined: number,
): ViewReply | null {
  if (result === null) return null
  const shapeKey = shapeKeyOf((steps[0] as ReadStep).shape)
  return { kind: 'answered', result, shapeKey, count, rowsExamined }
}
