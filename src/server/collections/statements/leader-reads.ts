/**
 * Saves a write one peer round trip on the leader of its group.
 *
 * A write needs two linearizable reads before its proposal: the catalog, and then the state of the shards that the catalog
 * names. The leader runs them concurrently instead. While the catalog is read, it completes a ReadIndex round in each of the
 * table's groups that it leads. Its replica then has every write that was acknowledged before the call began, so the call
 * reads that replica without another round (docs/internals/design/collections/collection-names.md#round-trips).
 *
 * The call reads the replica when it plans, not when the round ends. A write that has queued for its rows therefore sees the
 * writes that were ahead of it. That holds only while the node leads in the same term, because only then has its own replica
 * applied those writes.
 *
 * Failure model: if the round fails or the leadership ends, the call makes an ordinary linearizable read.
 */
import type { ByteString } from '../../../base/bytes.ts'
import { type Collections, collectionNamed } from '../../../collections/catalog/collections.ts'
import { tableOf } from '../../../collections/executor/table.ts'
import { ShardStep } from '../../../collections/shard/execute-shard.ts'
import { type Call, databaseOf, type OfCollection } from '../service/call.ts'

/** Reads the catalog linearizably, and meanwhile starts the rounds for `targets`. They replace the call's earlier rounds. */
export async function readCatalogForWrite(
  call: Call,
  targets: readonly OfCollection[],
): Promise<Collections> {
  const { catalog, router, leaderRounds } = call
  const { known } = catalog
  leaderRounds.clear()
  for (const shard of router.hasPeers ? shardsOf(call, known, targets) : []) {
    const group = router.groupOf(shard)
    if (group === null || leaderRounds.has(group)) continue
    const term = router.leaderTerm(group)
    if (term === null) continue
    const reply = router.readAsLeader(group, shard, [ShardStep.head], 'linearizable')
    leaderRounds.set(group, { term, reply })
  }
  const current = await catalog.read()
  // A call that sees a catalog change must also see the writes before that change, which may have followed the round.
  if (current.version !== known.version) leaderRounds.clear()
  return current
}

/** Runs a read step of a shard on the local replica, after the call's round. Null: the caller must read linearizably. */
export async function readAfterRound(
  call: Call,
  shard: ByteString,
  step: ByteString,
): Promise<ByteString | null> {
  const { router, leaderRounds } = call
  const group = router.groupOf(shard)
  const round = group === null ? undefined : leaderRounds.get(group)
  if (group === null || round === undefined || (await round.reply) === null) return null
  return router.leaderTerm(group) === round.term ? router.readAsLeader(group, shard, [step], 'local') : null
}

function shardsOf(call: Call, catalog: Collections, targets: readonly OfCollection[]): ByteString[] {
  const named = targets.map((one) => collectionNamed(catalog, databaseOf(call, one), one.collection_name))
  return [...new Set(named)].flatMap((collection) => (collection === null ? [] : tableOf(collection).shards))
}
