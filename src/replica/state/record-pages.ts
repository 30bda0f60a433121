/** Reads the records of one pair of epochs page by page, in the order of their state machine keys: metadata first, then data. */
import type { ByteString } from '../../base/bytes.ts'
import { type KeyValue, META_PREFIX } from '../../base/machine.ts'
import type { EngineReader } from '../../env/engine.ts'
import { bytesOf, isExhausted } from './engine-fetch.ts'
import { dataEpochs, type EngineKeyRange, type Epochs, makeEngineKeys, metaEpochs } from './engine-records.ts'
import { isMetaKey } from './overlay.ts'

/** A state machine key, or null for the position after all keys. */
export type KeyBound = ByteString | null
/** The keys from `from` up to, but excluding, `to`. */
export type KeySpan = { readonly from: KeyBound; readonly to: KeyBound }

export const FIRST_KEY: KeyBound = META_PREFIX

/** `isBulk`: see `EngineRange`. */
export type PageLimits = { readonly records: number; readonly bytes: number; readonly isBulk?: true }

export type RecordPage = {
  readonly records: readonly KeyValue[]
  readonly bytes: number
  /** The page holds every record of the span before this key. It equals the span's end if no record remains. */
  readonly next: KeyBound
}

/** The ranges of engine keys that hold a span, in order. */
export function engineRangesOf(epochs: Epochs, { from, to }: KeySpan): readonly EngineKeyRange[] {
  if (from === null) return []
  const keys = makeEngineKeys(epochs)
  const meta = metaEpochs(epochs.meta, epochs.meta + 1)
  const data = dataEpochs(epochs.data, epochs.data + 1)
  if (to !== null && isMetaKey(to)) return [{ from: keys.of(from), to: keys.of(to) }]
  const end = to === null ? data.to : keys.of(to)
  if (!isMetaKey(from)) return [{ from: keys.of(from), to: end }]
  return [
    { from: keys.of(from), to: meta.to },
    { from: data.from, to: end },
  ]
}

/** Reads the first records of a span, up to and including the one that reaches a limit. */
export async function readPage(
  engine: EngineReader,
  epochs: Epochs,
  span: KeySpan,
  limits: PageLimits,
): Promise<RecordPage> {
  const keys = makeEngineKeys(epochs)
  const records: KeyValue[] = []
  let bytes = 0
  for (const range of engineRangesOf(epochs, span)) {
    const asked = { ...range, limit: limits.records - records.length, bytesMax: limits.bytes - bytes }
    const found = await engine.range({ ...asked, isBulk: limits.isBulk })
    for (const { key, value } of found) records.push({ key: keys.machineKeyOf(key), value })
    bytes += bytesOf(found)
    if (!isExhausted(asked, found)) return { records, bytes, next: `${(records.at(-1) as KeyValue).key}\x00` }
  }
  return { records, bytes, next: span.to }
}
