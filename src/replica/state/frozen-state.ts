/**
 * The state at one applied index, for reads that span event loop iterations (base/machine.ts, `Walk`). It reads only
 * from an engine snapshot, so concurrent applies, flushes, clears and installs do not affect it.
 *
 * Failure model: engine errors propagate to the caller. The caller must close it; until then the engine retains the
 * snapshot's data on disk.
 */
import type { ByteString } from '../../base/bytes.ts'
import {
  type Found,
  type KeyRange,
  type KeyValue,
  type MachineView,
  partOf,
  type RangePart,
} from '../../base/machine.ts'
import type { EngineRange, EngineSnapshot } from '../../env/engine.ts'
import {
  type FetchedFor,
  type FetchedRange,
  fetchOnce,
  type Guard,
  type IoBatchLimits,
  isExhausted,
  isSameRange,
} from './engine-fetch.ts'
import {
  APPLIED_KEY,
  type AppliedRecord,
  decodeApplied,
  type EngineKeys,
  makeEngineKeys,
} from './engine-records.ts'

const NOTHING_NEWER: Omit<FetchedFor, 'keys'> = {
  isChanged: () => false,
  deletionsIn: () => 0,
  beginOf: ({ from }) => from,
}

export class FrozenState implements MachineView {
  readonly applied: AppliedRecord
  guard: Guard = (engine) => engine
  readonly #snapshot: EngineSnapshot
  readonly #keys: EngineKeys
  readonly #values = new Map<ByteString, ByteString | null>()
  readonly #ranges: FetchedRange[] = []

  private constructor(snapshot: EngineSnapshot, applied: AppliedRecord) {
    this.#snapshot = snapshot
    this.applied = applied
    this.#keys = makeEngineKeys(applied.epochs)
  }

  /** Takes ownership of the snapshot, and closes it on failure too. */
  static async open(snapshot: EngineSnapshot): Promise<FrozenState> {
    try {
      const [encoded] = await snapshot.getMany([APPLIED_KEY])
      if (typeof encoded !== 'string') throw new Error('the engine has no applied record')
      return new FrozenState(snapshot, decodeApplied(encoded))
    } catch (error) {
      await snapshot.close()
      throw error
    }
  }

  get(key: ByteString): ByteString | null | undefined {
    return this.#values.get(key)
  }

  range(range: KeyRange): RangePart | undefined {
    const records = this.#ranges.find((read) => isSameRange(read.range, range))?.records
    return records === undefined ? undefined : partOf(records, range)
  }

  /** Fetches the given keys and ranges, and keeps the results of earlier rounds. */
  async fulfil(keys: readonly ByteString[], ranges: readonly KeyRange[]): Promise<void> {
    const fetched = await fetchOnce(
      this.guard(this.#snapshot),
      { keys: this.#keys, ...NOTHING_NEWER },
      0,
      keys,
      ranges,
    )
    for (const [key, value] of fetched.values) this.#values.set(key, value)
    this.#ranges.push(...fetched.ranges)
  }

  /** `isLast`: the range has no more records. */
  async page(
    range: EngineRange,
  ): Promise<{ readonly records: readonly KeyValue[]; readonly isLast: boolean }> {
    const keys = this.#keys
    let takenBytes = 0
    const takeValue = (value: Uint8Array, at: number): boolean => {
      const isTaken = range.takeValue?.(value, at) === true
      if (isTaken) takenBytes += value.length
      return isTaken
    }
    const asked = {
      ...range,
      from: keys.of(range.from),
      to: keys.of(range.to),
      ...(range.takeValue && { takeValue }),
    }
    const found = await this.guard(this.#snapshot).range(asked)
    return {
      records: found.map(({ key, value }) => ({ key: keys.machineKeyOf(key), value })),
      isLast: isExhausted(asked, found, takenBytes),
    }
  }

  /** Reads the values of `keys`. If the values are large, returns results for only the first few keys. */
  async values(keys: readonly ByteString[], ioBatches?: IoBatchLimits): Promise<readonly Found[]> {
    const { values } = await fetchOnce(
      this.guard(this.#snapshot),
      { keys: this.#keys, ...NOTHING_NEWER },
      0,
      keys,
      [],
      ioBatches,
    )
    const found: Found[] = []
    // Iterate over `keys` rather than the map, because a key may be requested twice.
    for (const key of keys) {
      const value = values.get(key)
      if (value === undefined) break
      found.push({ key, value })
    }
    return found
  }

  close(): Promise<void> {
    return this.#snapshot.close()
  }
}
