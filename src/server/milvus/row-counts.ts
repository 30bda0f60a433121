/** How many rows a collection has: exactly where they are in memory, else how many were ever inserted. */

import { MilvusError } from '../../milvus/status.ts'
import type { Collection } from '../../vector/catalog/collections.ts'
import { parseHeadReply, ShardStep } from '../../vector/shard/execute-shard.ts'
import { shardId } from '../../vector/shard/shard-records.ts'
import type { RowChoice, ViewRequest } from '../collections/view-messages.ts'
import type { Call } from './call.ts'

const ALL_ROWS: RowChoice = { expression: '', values: new Map(), partitions: null }

export async function countRows(
  { reader, router, signal }: Call,
  { id, shardCount, loaded }: Collection,
  choice: RowChoice = ALL_ROWS,
  isFresh = true,
): Promise<number> {
  const request: ViewRequest = { kind: 'count', choice }
  const counts = await Promise.all(
    Array.from({ length: shardCount }, async (_, number) => {
      const shard = shardId({ collection: id, number })
      if (loaded === null) return parseHeadReply(await router.ask(shard, [ShardStep.head], false))?.rows ?? 0
      const reply = await reader.ask(shard, request, isFresh, signal)
      if (reply.kind === 'refused') throw new MilvusError('parameterInvalid', reply.message)
      return reply.kind === 'count' ? reply.count : 0
    }),
  )
  return counts.reduce((sum, count) => sum + count, 0)
}
