/**
 * The gateway's side of a forwarded read (docs/internals/design/collections/transactions.md#forwarded-reads).
 *
 * For a short read, converting a plan and its rows between threads costs more than finding the rows. So the gateway only authorizes
 * the read, chooses its shard and obtains the read index. The view plans it, runs it and encodes the result for the client.
 *
 * Failure model: if the view is not ready or the read is invalid, the gateway plans the read itself, and so reports every error
 * in one place. A long or large read is completed by the view, because a second attempt could see a later write of the caller.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { tableOf } from '../../../collections/executor/table.ts'
import { bucketOf, shardKeyOf } from '../../../collections/sharding.ts'
import { clockOffsetOf } from '../../../env/clock.ts'
import { type Call, readSignal } from '../../../server/collections/service/call.ts'
import { takesSample } from '../../../server/collections/service/query-rows.ts'
import { withDecodedRows } from '../../../server/collections/statements/run-statements.ts'
import type { ForwardedRequest } from '../../../server/collections/view-messages.ts'
import type { Filter } from '../../value-types.ts'
import { EncodedValue, encodeIfPortable } from '../../wire/value-codec.ts'
import { expectedValues } from '../row-keys.ts'
import { type ForwardedRead, planForwarded } from './plan-forwarded.ts'

/** A view cannot pause while it plans, so the gateway plans a read with larger arguments. */
export const FORWARDED_BYTES_MAX: number = 16 * 1024

/**
 * Runs an authorized read. `planHere` runs it instead if it cannot be forwarded. The result may be an `EncodedValue`, so only a
 * transport may use it.
 */
export async function forwardRead<Result>(
  call: Call,
  collection: Collection,
  read: ForwardedRead,
  planHere: (call: Call, collection: Collection) => Promise<Result>,
): Promise<Result> {
  const { reader, tracked, earlySequences } = call
  const clusterVersion = call.clusterVersion()
  const number = clusterVersion < FEATURE_VERSIONS.executor ? null : shardToForwardTo(collection, read[1])
  const encoded = number === null ? null : encodeIfPortable(read)
  if (number === null || encoded === null || encoded.length > FORWARDED_BYTES_MAX)
    return planHere(call, collection)
  const table = tableOf(collection)
  const shard = table.shards[number] as ByteString
  const feed = call.feeds.feedOf(shard)
  if (feed === null) return planHere(call, collection)
  const catalogVersion = call.catalog.known.version
  const request = {
    kind: 'forwarded',
    read: encoded,
    shard,
    number,
    clusterVersion,
    catalogVersion,
    sequence: 0,
    nowMs: 0,
    clockOffsetMs: 0,
    resultBytesMax: Number.MAX_SAFE_INTEGER as number,
  } satisfies ForwardedRequest
  tracked?.onForwarded(collection, number, () => planForwarded(request, collection)?.operation)
  const sequence =
    feed.currentSequence ?? (await (earlySequences.of(table.id, number) ?? reader.nextSequence(shard)))
  request.sequence = sequence
  request.nowMs = call.clock.wallMs()
  request.clockOffsetMs = clockOffsetOf(call.clock)
  const reply = await reader.run(request, [{ shard, table, sequence }], readSignal(call))
  if (reply?.kind !== 'answered' && reply?.kind !== 'executed') return planHere(call, collection)
  // A later read of this call may go to another replica, and must not see an older state.
  earlySequences.discard()
  if (reply.kind === 'answered') {
    tracked?.onAnswered(collection, reply)
    return new EncodedValue(reply.result) as Result
  }
  // A large result arrives as rows, because the call's memory lease must cover them before they become objects.
  const planned = planForwarded(request, collection) ?? assert.fail('the view has planned an invalid read')
  tracked?.onProgram([], planned.program)
  tracked?.onExecuted([{ collection, number }], reply)
  return planned.resultOf(withDecodedRows(reply)) as Result
}

/**
 * Returns the only shard that the unchecked keys or options of a read name. The view verifies this against its plan.
 * Null if the read needs the gateway: to merge several shards, to draw the seed of a sample, or to report a released table.
 */
function shardToForwardTo({ schema, shardCount, loaded }: Collection, selection: unknown): number | null {
  const filter = (selection as Filter | null)?.filter
  if (loaded === null || (typeof filter === 'string' && takesSample(filter))) return null
  if (shardCount === 1) return 0
  const shardKey = shardKeyOf(schema)
  const [value] = shardKey === null ? [] : expectedValues(shardKey, selection)
  if (shardKey === null || value === undefined) return null
  const hasOthers =
    Array.isArray(selection) && selection.some((key) => expectedValues(shardKey, [key])[0] !== value)
  return hasOthers ? null : bucketOf(value)
}
