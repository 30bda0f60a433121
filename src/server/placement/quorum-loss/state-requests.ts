/** The requests with which a coordinator reads the state of a data group, on a survivor or in a restored backup. */
import type { GroupId } from '../../../base/ids.ts'
import type { ShardName } from '../../../state/tables/shard/shard-records.ts'
import {
  type BatchSummary,
  type GroupState,
  listShards,
  readFacts,
  type ShardFacts,
  type ShardPage,
  summarizeBatches,
} from './shard-facts.ts'
import { type CopiedShard, findIncompleteCopies } from './switched-copies.ts'

export type StateRequest = { readonly group: GroupId } & (
  | { readonly kind: 'checkCopies'; readonly shards: readonly CopiedShard[] }
  | { readonly kind: 'readShard'; readonly shard: ShardName }
  | { readonly kind: 'listShards'; readonly after: ShardName | null }
  | {
      readonly kind: 'summarizeBatches'
      readonly shard: ShardName
      readonly from: number
      readonly to: number
    }
)

export type StateReply =
  /** The IDs of the tables whose copy the state lacks. */
  | { readonly kind: 'incomplete'; readonly tables: readonly number[] }
  | ({ readonly kind: 'shard' } & ShardFacts)
  | ({ readonly kind: 'shards' } & ShardPage)
  | ({ readonly kind: 'batches' } & BatchSummary)

export async function answerFromState(state: GroupState, request: StateRequest): Promise<StateReply> {
  if (request.kind === 'checkCopies')
    return { kind: 'incomplete', tables: await findIncompleteCopies(state, request.shards) }
  if (request.kind === 'readShard') return { kind: 'shard', ...(await readFacts(state, request.shard)) }
  if (request.kind === 'listShards') return { kind: 'shards', ...(await listShards(state, request.after)) }
  return { kind: 'batches', ...(await summarizeBatches(state, request.shard, request.from, request.to)) }
}
