/**
 * eRaft's ten shards. eRaft clients choose a key's shard by its first byte. Each shard maps to one slot
 * through a hash tag, so slot migration also moves shards.
 */
import type { ByteString } from '../../../base/bytes.ts'
import { type Catalog, groupOfSlot, moveOfSlot } from '../../../state/cluster/catalog.ts'
import { slotOf } from '../../../state/keys/slot.ts'

export const SHARD_COUNT = 10
export const SHARDS: readonly number[] = Array.from({ length: SHARD_COUNT }, (_, shard) => shard)
const SLOTS = SHARDS.map((shard) => slotOf(tagOf(shard)))

/** 0 for the empty key. */
export function shardOf(key: ByteString): number {
  return key === '' ? 0 : key.charCodeAt(0) % SHARD_COUNT
}

/** The name under which Redis clients see the key of an eRaft client. */
export function storedKey(key: ByteString): ByteString {
  return tagOf(shardOf(key)) + key
}

/** The eRaft key for a stored key, or null if the stored key lacks the shard's hash tag. */
export function keyOfStored(shard: number, stored: ByteString): ByteString | null {
  const tag = tagOf(shard)
  return stored.startsWith(tag) ? stored.slice(tag.length) : null
}

export function slotOfShard(shard: number): number {
  return SLOTS[shard] as number
}

function tagOf(shard: number): ByteString {
  return `{eraft:${shard}}`
}

export type ShardMove = { readonly shard: number; readonly to: number }

/** The fewest moves after which the groups differ by at most one shard. A migration in progress counts as complete. */
export function evenShards(catalog: Catalog): readonly ShardMove[] {
  const targets = catalog.groups.filter(({ founding, isLeaving }) => founding === null && !isLeaving)
  const shardsOf = new Map<number, number[]>(targets.map(({ group }) => [group, []]))
  for (const shard of SHARDS) shardsOf.get(ownerToBe(catalog, shard))?.push(shard)
  const moves: ShardMove[] = []
  for (;;) {
    const ranked = [...shardsOf].sort(([, left], [, right]) => left.length - right.length)
    const [least, most] = [ranked[0], ranked.at(-1)]
    if (least === undefined || most === undefined || most[1].length - least[1].length < 2) return moves
    const shard = most[1].pop() as number
    least[1].push(shard)
    moves.push({ shard, to: least[0] })
  }
}

function ownerToBe(catalog: Catalog, shard: number): number {
  const slot = slotOfShard(shard)
  const move = moveOfSlot(catalog, slot)
  return (move?.isCancelled === false ? move.to : groupOfSlot(catalog, slot)) ?? 0
}
