/**
 * A handle sends its concurrent short reads as one call, because a call costs more than a read
 * (docs/internals/design/tables/transactions.md#batches-of-reads). This operation unpacks that call, under the limits of
 * brief-reads.ts. The row reads that need only one shard go to the views together. Any other read runs with the code of its own operation.
 */

import type { BriefRead } from '../../../server/tables/service/brief-reads.ts'
import type { BriefResult } from '../../../server/tables/service/call-dispatcher.ts'
import { BATCHED_OPERATIONS, BATCHED_READS_MAX, invalidArgument } from '../../arguments.ts'
import { previewOperations } from '../previews.ts'
import { relatedOperations } from '../relations/related-operations.ts'
import { rowOperations } from '../row-operations.ts'
import type { ReadClient, ServiceClient } from '../service-client.ts'
import type { Statement } from '../transaction-statements.ts'
import { forwardBatch, type RoutedRead } from './forward-batch.ts'
import { routeCall } from './plan-read.ts'
import { searchOperations } from './search-operations.ts'

export type BatchedRead = readonly [operation: string, ...args: unknown[]]

export type ReadBatchOperations = {
  /** The result of each read, or null if the client must send that read alone. */
  readBatch(reads: readonly BatchedRead[]): Promise<unknown[]>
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
      if (found && route)
        routed.push({
          position,
          table: found.table,
          tracked: found.tracked,
          read: route.read,
          number: route.number,
        })
      else running.push(runOperation(caller, brief, position, one, results))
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
