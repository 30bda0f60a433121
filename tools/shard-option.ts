/** Parses `--shard K/N`, which splits a long run into N parts. */

/** Returns every Nth item, starting with the Kth. Throws if the option is malformed. */
export function shardOf<Item>(items: readonly Item[], option: string): readonly Item[] {
  const [shard = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(option)?.slice(1).map(Number) ?? []
  if (shard < 1 || shard > count) throw new Error(`--shard must be K/N with K from 1 to N, not ${option}`)
  return items.filter((_, at) => at % count === shard - 1)
}
