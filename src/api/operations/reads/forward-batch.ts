/**
 * Sends the row reads of a batch to the views as one request. It does for all of them at once what run-read.ts does for a single
 * read: it obtains one read index for each shard, and passes the encoded results on.
 *
 * Failure model: a read has no result if its view is not ready or declines it. The client then sends that read alone.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { clockOffsetOf } from '../../../env/clock.ts'
import type { TrackedCall } from '../../../server/tables/activity/tracked-call.ts'
import type { Call } from '../../../server/tables/call/call.ts'
import { isReady, type ProgramTarget } from '../../../server/tables/reader/shard-reader.ts'
import type { BriefResult } from '../../../server/tables/service/call-dispatcher.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { EncodedValue } from '../../../state/tables/values/value-codec.ts'
import { planForwarded } from './plan-read.ts'

/** An authorized read of shard `number`. `position` is its place in the client's batch. */
export type RoutedRead = {
  readonly position: number
  readonly table: Table
  readonly number: number
  readonly read: readonly unknown[]
  readonly tracked: TrackedCall
}

/** Stores the result of each answered read in `results`. */
export async function forwardBatch(
  call: Call,
  all: readonly RoutedRead[],
  results: BriefResult[],
): Promise<void> {
  const { feeds, reader, clock } = call
  const shards = all.map(({ table, number }) => tableLayoutOf(table).shards[number] as ByteString)
  const current = shards.map((shard) => feeds.feedOf(shard)?.currentSequence)
  // Only a replica that is not the sole voter needs ReadIndex. A group that fails it must not fail the reads of other groups.
  const readIndex = async (shard: ByteString, at: number): Promise<number | undefined> =>
    current[at] === null ? reader.nextSequence(shard).catch(() => undefined) : current[at]
  const sequences = current.includes(null) ? await Promise.all(shards.map(readIndex)) : current
  const sent: RoutedRead[] = []
  const targets: ProgramTarget[] = []
  for (let at = 0; at < all.length; at++) {
    const routed = all[at] as RoutedRead
    const target = {
      shard: shards[at] as ByteString,
      layout: tableLayoutOf(routed.table),
      sequence: sequences[at] ?? null,
    }
    // A view that is not ready must not cost the other reads their results.
    if (target.sequence === null || !isReady(feeds.feedOf(target.shard), target)) continue
    sent.push(routed)
    targets.push(target)
  }
  if (sent.length === 0) return
  const reads = sent.map(
    ({ number, read }, at) => [(targets[at] as ProgramTarget).shard, number, read] as const,
  )
  const request = {
    kind: 'batch',
    reads,
    nowMs: clock.wallMs(),
    clockOffsetMs: clockOffsetOf(clock),
  } as const
  const reply = await reader.run(request, targets)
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
