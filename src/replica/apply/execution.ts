/**
 * Runs one state machine command against the state, with the fetch-and-retry rounds of the state machine contract
 * (base/machine.ts). Used for both apply and reads.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import {
  type KeyRange,
  type MachineView,
  NEED_ROUNDS_MAX,
  type Need,
  partOf,
  type RangePart,
} from '../../base/machine.ts'
import type { CopyLimit } from '../memory/copy-limit.ts'
import type { Fetched, Guard } from '../state/engine-fetch.ts'
import type { StateStore } from '../state/state-store.ts'

/** Limits on the fetched values that a view keeps from one command to the next. */
const LEFT_KEYS_MAX = 1_024
const LEFT_BYTES_MAX = 8 * 1024 * 1024
const NO_RANGES: Fetched['ranges'] = []

/**
 * Reads from memory first, then from what was fetched for this command or earlier ones. While the applier has written only
 * a part of a large command, every read misses, and a reader waits for the rest instead of fetching.
 */
export class ExecutionView implements MachineView {
  /** Set for queries. */
  copyLimit: CopyLimit | null = null
  readonly #store: StateStore
  readonly #isForApplier: boolean
  #fetched: Fetched | null = null
  #fetchedBytes = 0
  #rounds = 0

  constructor(store: StateStore, role: 'reader' | 'applier' = 'reader') {
    this.#store = store
    this.#isForApplier = role === 'applier'
  }

  get fetched(): Fetched | null {
    return this.#fetched
  }

  /** The total size of the fetched values. */
  get fetchedBytes(): number {
    return this.#fetchedBytes
  }

  /** The total size of the fetched values and ranges. */
  get retainedBytes(): number {
    let bytes = this.#fetchedBytes
    for (const { records } of this.#fetched?.ranges ?? NO_RANGES)
      for (const { key, value } of records) bytes += key.length + value.length
    return bytes
  }

  get(key: ByteString): ByteString | null | undefined {
    if (this.#store.isPartlyWritten || this.copyLimit?.refuses() === true) return undefined
    const known = this.#store.get(key)
    if (this.copyLimit !== null && typeof known === 'string') this.copyLimit.bytes += known.length
    if (known !== undefined || this.#fetched === null) return known
    return this.#fetched.values.get(key)
  }

  hashes(from: number, to: number): ByteString {
    return this.#store.hashes(from, to)
  }

  range(range: KeyRange): RangePart | undefined {
    if (this.#store.isPartlyWritten) return undefined
    const known = this.#store.range(range)
    const records =
      known !== undefined || this.#fetched === null ? known : this.#store.mergeRange(range, this.#fetched)
    return records === undefined ? undefined : partOf(records, range)
  }

  /**
   * Call before the next command. Keeps the fetched values, which may have been prefetched for it and which a small
   * cache may not hold. Drops the fetched ranges, because writes since the fetch may have exhausted them.
   */
  reset(): void {
    this.#rounds = 0
    const fetched = this.#fetched
    if (fetched === null) return
    if (fetched.values.size > LEFT_KEYS_MAX || this.#fetchedBytes > LEFT_BYTES_MAX) this.#hold(null)
    else if (fetched.ranges.length > 0) this.#fetched = { ...fetched, ranges: NO_RANGES }
  }

  /** Drops the fetched data if a flush or clear has invalidated it. The command then fetches it again. */
  refresh(): void {
    if (this.#fetched !== null && !this.#store.isCurrent(this.#fetched)) this.#hold(null)
  }

  /** Fetches the given keys and ranges, and keeps the results of earlier rounds. */
  async fulfil(keys: readonly ByteString[], ranges: readonly KeyRange[], guard?: Guard): Promise<void> {
    this.#rounds += 1
    assert(
      this.#rounds <= NEED_ROUNDS_MAX,
      `the state machine fetched data ${this.#rounds} times for one command`,
    )
    // A reader waits until the large command is fully written and then retries without fetching, because the next large command
    // could begin during a fetch.
    if (this.#store.isPartlyWritten && !this.#isForApplier) return this.#store.untilWholeCommand()
    const more = await this.#store.fetch(keys, ranges, guard)
    const before = this.#fetched
    if (before === null || !this.#store.isCurrent(before) || before.flushCount !== more.flushCount) {
      this.#hold(more)
      return
    }
    const { values } = before
    for (const [key, value] of more.values) {
      this.#fetchedBytes += (value?.length ?? 0) - (values.get(key)?.length ?? 0)
      values.set(key, value)
    }
    // Put the newest ranges first, so that they take precedence over an older range with the same bounds that was insufficient.
    if (more.ranges.length > 0) this.#fetched = { ...before, ranges: [...more.ranges, ...before.ranges] }
  }

  #hold(fetched: Fetched | null): void {
    this.#fetched = fetched
    this.#fetchedBytes = 0
    for (const value of fetched?.values.values() ?? []) this.#fetchedBytes += value?.length ?? 0
  }
}

export function needOf(keys: readonly ByteString[]): Need {
  return { kind: 'need', keys, ranges: [] }
}
