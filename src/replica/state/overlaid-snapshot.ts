/** An engine snapshot overlaid with unflushed changes, for long reads while the engine rejects writes. */
import type { ByteString } from '../../base/bytes.ts'
import type { KeyValue } from '../../base/machine.ts'
import type { EngineRange, EngineSnapshot } from '../../env/engine.ts'
import { isExhausted } from './engine-fetch.ts'

/** By engine key; null is a deletion. */
export type Changes = ReadonlyMap<ByteString, ByteString | null>

export function overlayEngineSnapshot(base: EngineSnapshot, changes: Changes): EngineSnapshot {
  return {
    getMany: async (keys, isPrefix) => {
      const stored = await base.getMany(keys, isPrefix)
      return keys
        .slice(0, stored.length)
        .map((key, at) => (changes.has(key) ? changes.get(key) : stored[at]) ?? null)
    },
    range: (range) => readRange(base, changes, range),
    close: () => base.close(),
  }
}

/** Ignores `takeValue`, because the changes shift the positions of the stored records. */
async function readRange(
  base: EngineSnapshot,
  changes: Changes,
  { takeValue: _, ...range }: EngineRange,
): Promise<KeyValue[]> {
  const { limit, bytesMax = Number.POSITIVE_INFINITY } = range
  const records: KeyValue[] = []
  let bytes = 0
  for (let { from } = range; from < range.to && limit > 0;) {
    const stored = await base.range({ ...range, from })
    const to = isExhausted(range, stored) ? range.to : `${(stored.at(-1) as KeyValue).key}\x00`
    const page = stored.filter(({ key }) => !changes.has(key))
    for (const [key, value] of changes)
      if (value !== null && key >= from && key < to) page.push({ key, value })
    for (const record of page.sort((left, right) => (left.key < right.key ? -1 : 1))) {
      records.push(record)
      bytes += record.key.length + record.value.length
      if (records.length === limit || bytes > bytesMax) return records
    }
    from = to
  }
  return records
}
