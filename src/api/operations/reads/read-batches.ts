/**
 * A handle sends its concurrent short reads as one call, because a call costs more than a read
 * (docs/internals/design/tables/transactions.md#batches-of-reads). This operation unpacks that call, under the limits of
 * brief-reads.ts. The row reads that need only one shard go to the views together. Any other read runs with the code of its own operation.
 *
 * Failure model: a read has no result if it fails, or if its view is not ready or declines it. The client then sends that read alone.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { clockOffsetOf } from '../../../env/clock.ts'
import type { TrackedCall } from '../../../server/tables/activity/tracked-call.ts'
import type { Call } from '../../../server/tables/call/call.ts'
import { isReady } from '../../../server/tables/reader/shard-reader.ts'
import type { BriefRead, BriefResult } from '../../../server/tables/service/brief-reads.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { type TableLayout, tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { EncodedValue } from '../../../state/tables/values/value-codec.ts'
import { BATCHED_OPERATIONS, BATCHED_READS_MAX, invalidArgument } from '../../arguments.ts'
import { previewOperations } from '../previews.ts'
import { relatedOperations } from '../relations/related-operations.ts'
import { rowOperations } from '../row-operations.ts'
import type { ReadClient, ServiceClient } from '../service-client.ts'
import type { Statement } from '../transaction-statements.ts'
import { planForwarded, routeCall } from './plan-read.ts'
import { searchOperations } from './search-operations.ts'

export type BatchedRead = readonly [operation: string, ...args: unknown[]]

export type ReadBatchOperations = {
  /** The result of each read, or null if the client must send that read alone. */
  readBatch(reads: readonly BatchedRead[]): Promise<unknown[]>
}

/** An authorized read of one shard. `position` is its place in the client's batch. */
type RoutedRead = {
  readonly position: number
  readonly table: Table
  readonly layout: TableLayout
  readonly number: number
  readonly shard: ByteString
  /** The sequence that the view must have reached. Null until that is known. */
  sequence: number | null
  readonly read: readonly unknown[]
  readonly tracked: TrackedCall
}

type Reads = Record<string, (...args: unknown[]) => Promise<unknown>>

const BINDERS: Readonly<Record<string, (client: ReadClient) => object>> = {
  preview: previewOperations,
  search: searchOperations,
  related: relatedOperations,
}
const ARGUMENTS_MAX = 7
const ROW_READS = ['get', 'query', 'page', 'count']
const QUERY = ['Query']

export function readBatchOperations(caller: ServiceClient): ReadBatchOperations {
  return {
    async readBatch(reads) {
      if (!Array.isArray(reads) || reads.length > BATCHED_READS_MAX || !reads.every(isRead))
        throw invalidArgument(
          `a batch has at most ${BATCHED_READS_MAX} calls of ${BATCHED_OPERATIONS.join(', ')}`,
        )
      const results = await caller.readBriefly((read) => runAll(caller, read, reads), reads)
      return reads.map((_, at) => results?.[at]?.result ?? null)
    },
  }
}

function isRead(read: unknown): boolean {
  return Array.isArray(read) && read.length <= 1 + ARGUMENTS_MAX && BATCHED_OPERATIONS.includes(read[0])
}

/** The table of a `get`, `query`, `page` or `count`, or of the preview of a read without relations. Undefined for any other read. */
function tableOfRowRead({ 0: operation, 1: first }: BatchedRead): unknown {
  if (operation !== 'preview') return ROW_READS.includes(operation) ? first : undefined
  const statement = first as Statement | undefined
  return statement?.[0] === 'Query' && statement[2] !== 'related' ? statement[1] : undefined
}

async function runAll(
  caller: ServiceClient,
  brief: BriefRead,
  reads: readonly BatchedRead[],
): Promise<BriefResult[]> {
  const results: BriefResult[] = reads.map(() => null)
  const routed: RoutedRead[] = []
  const running: Promise<unknown>[] = []
  for (let position = 0; position < reads.length; position++) {
    const one = reads[position] as BatchedRead
    try {
      const name = caller.forwardsReads ? tableOfRowRead(one) : undefined
      const found =
        name === undefined ? null : brief.authorize(position, QUERY, caller.targetOf('Query', name))
      const route = found && routeCall(one, found.table)
      if (found && route) {
        const { table, tracked } = found
        const { read, number } = route
        const layout = tableLayoutOf(table)
        const shard = layout.shards[number] as ByteString
        const feed = brief.call.feeds.feedOf(shard)
        if (feed !== null)
          routed.push({
            position,
            table,
            layout,
            number,
            shard,
            sequence: feed.currentSequence,
            read,
            tracked,
          })
      } else running.push(runOperation(caller, brief, position, one, results))
    } catch {
      // The read reports its error when it is sent alone, and so does one that rejects.
    }
  }
  if (routed.length > 0) running.push(forwardBatch(brief.call, routed, results))
  await Promise.allSettled(running)
  return results
}

/** Stores the result at `position` in `results`. */
async function runOperation(
  caller: ServiceClient,
  { call, authorize }: BriefRead,
  position: number,
  one: BatchedRead,
  results: BriefResult[],
): Promise<void> {
  const client: ReadClient = {
    forwardsReads: caller.forwardsReads,
    targetOf: (method, name) => caller.targetOf(method, name),
    read(method, name, action, _input, _selection, revealsRows) {
      const methods = revealsRows ? [method, 'Query'] : [method]
      const { table, tracked } = authorize(position, methods, caller.targetOf(method, name))
      return action({ ...call, tracked }, table)
    },
  }
  const bound = (BINDERS[one[0]] ?? rowOperations)(client) as unknown as Reads
  results[position] = { result: await bound[one[0]]?.(...one.slice(1)) }
}

/** Does for all reads at once what run-read.ts does for one, and stores the encoded result of each answered read in `results`. */
async function forwardBatch(
  { feeds, reader, clock }: Call,
  all: readonly RoutedRead[],
  results: BriefResult[],
): Promise<void> {
  // Only a replica that is not the sole voter needs ReadIndex. A group that fails it must not fail the reads of other groups.
  if (all.some(({ sequence }) => sequence === null))
    await Promise.allSettled(all.map(async (one) => (one.sequence ??= await reader.nextSequence(one.shard))))
  // A view that is not ready must not cost the other reads their results.
  const sent = all.filter((one) => one.sequence !== null && isReady(feeds.feedOf(one.shard), one))
  if (sent.length === 0) return
  const reads = sent.map(({ shard, number, read }) => [shard, number, read] as const)
  const reply = await reader.run(
    { kind: 'batch', reads, nowMs: clock.wallMs(), clockOffsetMs: clockOffsetOf(clock) },
    sent,
  )
  if (reply?.kind !== 'answers') return
  reply.answers.forEach((answer, at) => {
    if (answer === null) return
    const { position, table, number, read, tracked } = sent[at] as RoutedRead
    const { 0: result, 1: shapeKey, 2: count, 3: rowsExamined } = answer
    tracked.onForwarded(table, number, () => planForwarded({ read, number }, table)?.operations[0])
    tracked.onAnswered(table, { shapeKey, count, rowsExamined })
    results[position] = { result: new EncodedValue(result) }
  })
}
