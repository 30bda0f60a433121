/**
 * A handle sends its concurrent short reads as one call, because a call costs more than a read
 * (docs/internals/design/tables/transactions.md#batches-of-reads). This operation unpacks that call, under the limits of
 * brief-reads.ts. The row reads and searches that need only one shard go to the views together. Any other read runs with the code
 * of its own operation.
 *
 * Failure model: a read has no result if it fails, or if its view is not ready or declines it. The client then sends that read alone.
 */

import { clockOffsetOf } from '../../../env/clock.ts'
import type { TrackedCall } from '../../../server/tables/activity/tracked-call.ts'
import type { Call } from '../../../server/tables/call/call.ts'
import { isReady } from '../../../server/tables/reader/shard-reader.ts'
import type { BriefRead, BriefResult } from '../../../server/tables/service/brief-reads.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { EncodedValue } from '../../../state/tables/values/value-codec.ts'
import { BATCHED_OPERATIONS, BATCHED_READS_MAX, invalidArgument } from '../../arguments.ts'
import { previewOperations } from '../previews.ts'
import { relatedOperations } from '../relations/related-operations.ts'
import { rowOperations } from '../row-operations.ts'
import type { ReadClient, ServiceClient } from '../service-client.ts'
import type { Statement } from '../transaction-statements.ts'
import { planForwarded, routeCall } from './plan-read.ts'
import { type RoutedRead, requestSequences, routeToViews } from './run-read.ts'
import { searchOperations } from './search-operations.ts'

export type BatchedRead = readonly [operation: string, ...args: unknown[]]

export type ReadBatchOperations = {
  /** The result of each read, or null if the client must send that read alone. */
  readBatch(reads: readonly BatchedRead[]): Promise<unknown[]>
}

/** An authorized read of one shard. `position` is its place in the client's batch. */
type Forwarded = RoutedRead & {
  readonly position: number
  readonly table: Table
  readonly tracked: TrackedCall
}

type Reads = Record<string, (...args: unknown[]) => Promise<unknown>>

const BINDERS: Readonly<Record<string, (client: ReadClient) => object>> = {
  preview: previewOperations,
  search: searchOperations,
  related: relatedOperations,
}
const ARGUMENTS_MAX = 7
const FORWARDED_READS = ['get', 'query', 'page', 'count', 'search']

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

/** The table of a `get`, `query`, `page`, `count` or `search`, or of the preview of a read without relations. Undefined for any other read. */
function tableToForward({ 0: operation, 1: first }: BatchedRead): unknown {
  if (operation !== 'preview') return FORWARDED_READS.includes(operation) ? first : undefined
  const statement = first as Statement | undefined
  return statement?.[0] === 'Query' && statement[2] !== 'related' ? statement[1] : undefined
}

async function runAll(
  caller: ServiceClient,
  brief: BriefRead,
  reads: readonly BatchedRead[],
): Promise<BriefResult[]> {
  const results: BriefResult[] = reads.map(() => null)
  const forwarded: Forwarded[] = []
  const running: Promise<unknown>[] = []
  for (let position = 0; position < reads.length; position++) {
    const one = reads[position] as BatchedRead
    try {
      const name = caller.forwardsReads ? tableToForward(one) : undefined
      const method = one[0] === 'search' ? 'Search' : 'Query'
      const found =
        name === undefined ? null : brief.authorize(position, [method], caller.targetOf(method, name))
      const route = found && routeCall(one, found.table)
      const routed =
        route && routeToViews(brief.call, [{ table: found.table, number: route.number }], route.read)
      if (routed) forwarded.push({ position, table: found.table, tracked: found.tracked, ...routed })
      else running.push(runOperation(caller, brief, position, one, results))
    } catch {
      // The read reports its error when it is sent alone, and so does one that rejects.
    }
  }
  if (forwarded.length > 0) running.push(forwardBatch(brief.call, forwarded, results))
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
async function forwardBatch(call: Call, all: readonly Forwarded[], results: BriefResult[]): Promise<void> {
  const { feeds, reader, clock } = call
  const sequences = requestSequences(
    call,
    all.map(({ targets }) => targets[0]),
  )
  // A group that fails ReadIndex must not fail the reads of other groups.
  if (sequences.length > 0) await Promise.allSettled(sequences)
  // A view that is not ready must not cost the other reads their results.
  const sent = all.filter(
    ({ targets: { 0: one } }) => one.sequence !== null && isReady(feeds.feedOf(one.shard), one),
  )
  if (sent.length === 0) return
  const reads = sent.map(({ targets: { 0: one }, encoded }) => [one.shard, one.number, encoded] as const)
  const reply = await reader.run(
    { kind: 'batch', reads, nowMs: clock.wallMs(), clockOffsetMs: clockOffsetOf(clock) },
    sent.map(({ targets }) => targets[0]),
  )
  if (reply?.kind !== 'answers') return
  reply.answers.forEach((answer, at) => {
    if (answer === null) return
    const { position, table, tracked, encoded: read, targets } = sent[at] as Forwarded
    const { number } = targets[0]
    const { 0: result, 1: shapeKey, 2: count, 3: rowsExamined } = answer
    tracked.onForwarded(table, number, () => planForwarded({ read, number }, [table])?.steps[0]?.shape)
    tracked.onAnswered(table, { shapeKey, count, rowsExamined })
    results[position] = { result: new EncodedValue(result) }
  })
}
