/**
 * Plans a read that the gateway has forwarded to a view (forward-read.ts), with the planner that the gateway uses too
 * (row-reads.ts). The views are in a lower layer, so the runtime passes `READ_PLANNER` to them.
 *
 * A forwarded read carries no table name. It can reach only the shard that the gateway has authorized for this call.
 */
import assert from 'node:assert/strict'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { digestOf } from '../../../collections/executor/digest.ts'
import { type Execution, soleEffect } from '../../../collections/executor/program.ts'
import { tableOf } from '../../../collections/executor/table.ts'
import type { Watches } from '../../../collections/shard/watches.ts'
import type { ShardValues } from '../../../collections/sharding.ts'
import { guardOf, type ReadGuard } from '../../../server/collections/commits/read-guards.ts'
import { programOf } from '../../../server/collections/statements/run-statements.ts'
import type { PlannedRead, ReadPlanner } from '../../../server/collections/view-host/run-program.ts'
import type { ForwardedRequest } from '../../../server/collections/view-messages.ts'
import { decodeByteString, encodeIfPortable } from '../../wire/value-codec.ts'
import { type ReadArguments, rowReadOf } from './row-reads.ts'

/** `watches` makes the read a preview, whose reply also has what its commit must validate. */
export type ForwardedRead = readonly [...ReadArguments, watches?: 'all' | 'ifCostly']

/** The reply to the preview of a read. That of a write has further fields (previews.ts). */
export type ReadPreview = {
  readonly collection: number
  /** The shard key values that the statement can reach. The client and the node each check that a transaction has only one. */
  readonly shardValues?: ShardValues
  readonly observed: { readonly digest: string; readonly guard?: ReadGuard | undefined }
  readonly result?: unknown
  /** The watches of a partial preview, per shard. The result is valid unless an omitted change matches them. */
  readonly watches?: readonly Watches[]
}

export const READ_PLANNER: ReadPlanner = { plan: planForwarded, encode: encodeIfPortable }

const NO_RANDOM = { u32: (): never => assert.fail('a random sample is not forwarded') }

/** Null if the read is invalid, or does not read exactly the shard of the request. */
export function planForwarded(request: ForwardedRequest, collection: Collection): PlannedRead | null {
  try {
    return planInShard(request, collection)
  } catch {
    // The gateway plans the read again, and reports the error.
    return null
  }
}

function planInShard(request: ForwardedRequest, collection: Collection): PlannedRead | null {
  const { number, sequence, catalogVersion } = request
  const given = decodeByteString(request.read) as ForwardedRead
  const watches = given[4]
  const read = rowReadOf(given)
  const call = { clusterVersion: () => request.clusterVersion, random: NO_RANDOM }
  const plan = read.planner(call, collection)
  const { shards, shardValues } = plan
  if (shards.length !== 1 || shards[0] !== number || (shardValues?.length ?? 1) !== 1) return null
  const attempt = { call, collection, number, sequence, draft: 0 }
  const operation = plan.operationIn(attempt)
  const resultOf = ({ conclusion, shards: outputs }: Execution): unknown => {
    const effects = [soleEffect(conclusion)]
    const result = read.output(collection, plan.summarize(effects))
    if (watches === undefined) return result
    const digest = digestOf(tableOf(collection), read.compared(collection), effects)
    return {
      collection: collection.id,
      observed: outputs[0] ? { digest, guard: guardOf(attempt, outputs[0], catalogVersion) } : { digest },
      result,
      ...(shardValues !== null && { shardValues }),
      ...(watches === 'all' && { watches: outputs.map((output) => output.watches) }),
    } satisfies ReadPreview
  }
  return {
    operation,
    program: programOf('read', watches ?? 'constraints', [{ operations: [operation] }]),
    resultOf,
  }
}
