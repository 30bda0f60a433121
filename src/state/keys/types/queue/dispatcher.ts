/**
 * Decides which job of a queue starts next, and when: the round robin of groups, and the limits.
 *
 * Invariants: a group has a record while it has a ready or leased job. It has a turn entry, which names its first ready job,
 * while it is also below the group concurrency. A claim therefore never visits a group that it must skip.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../../base/bytes.ts'
import { readU32, readU64, u32Bytes, u64Bytes } from '../../record-keys.ts'
import type { QueueIndex } from './queue-index.ts'
import { type Controls, named, READY_PREFIX_BYTES, Section } from './queue-records.ts'

const RANK_BYTES = 4
const GROUP_NUMBERS_BYTES = 12

export class Dispatcher {
  readonly #index: QueueIndex
  readonly #controls: Controls
  readonly #nextPosition: () => number

  constructor(index: QueueIndex, controls: Controls, nextPosition: () => number) {
    this.#index = index
    this.#controls = controls
    this.#nextPosition = nextPosition
  }

  /** The index entry that names the next job. The jobs without a group take their turns as one group. */
  next(): ByteString | null {
    const [ready, turn] = [this.#index.first(Section.ready), this.#index.first(Section.turn)]
    if (ready === null || turn === null) return ready ?? turn
    const position = Math.max(readU64(ready, READY_PREFIX_BYTES), this.#controls.ungroupedTurn)
    return Section.turn + ready.slice(1, READY_PREFIX_BYTES) + u64Bytes(position) < turn ? ready : turn
  }

  endUngroupedTurn(): void {
    this.#controls.ungroupedTurn = this.#nextPosition()
  }

  /** Restores the invariants after a change of the group's jobs or of its limit. A new lease ends the group's turn. */
  updateGroup(group: ByteString, addedLeases: number): void {
    const index = this.#index
    const key = named(Section.group, group)
    const before = index.find(key)
    const leases = (before === null ? 0 : readU32(before, key.length)) + addedLeases
    assert(leases >= 0, 'a group has released more leases than it holds')
    const head = index.first(named(Section.grouped, group))?.slice(key.length)
    const position = u64Bytes(
      before === null || addedLeases > 0 ? this.#nextPosition() : readU64(before, key.length + 4),
    )
    const mayStart = head !== undefined && leases < (this.#controls['group-concurrency'] || Infinity)
    const turn = mayStart ? Section.turn + head.slice(0, RANK_BYTES) + position + head.slice(RANK_BYTES) : ''
    const oldTurn = before?.slice(key.length + GROUP_NUMBERS_BYTES) ?? ''
    if (turn !== oldTurn && oldTurn !== '') index.removeKey(oldTurn)
    if (turn !== oldTurn && turn !== '') index.add(turn)
    const after = head === undefined && leases === 0 ? null : key + u32Bytes(leases) + position + turn
    if (after === before) return
    if (after === null) index.removeKey(key)
    else if (before === null) index.add(after)
    else index.replace(index.rankOf(key), after)
  }

  /** The number of jobs that the limits allow to start now. */
  capacity(nowMs: number): number {
    const max = this.#controls['rate-max']
    const used = max === 0 ? 0 : this.#index.range(Section.start).to - this.#windowStart(nowMs)
    return Math.max(0, Math.min(this.#freeSlots(), (max || Infinity) - used))
  }

  /** The earliest time at which a job can start: 0 for now, and null if only a change of the queue can start one. */
  nextStartMs(nowMs: number): number | null {
    if (this.#freeSlots() <= 0 || this.next() === null) return null
    const permittedMs = this.#permittedMs()
    return permittedMs > nowMs ? permittedMs : 0
  }

  /** Records one start at the earliest time that the rate limit permits, and returns that time. */
  reserveStart(nowMs: number): number {
    if (this.#controls['rate-max'] === 0) return nowMs
    const startMs = Math.max(nowMs, this.#permittedMs())
    this.#index.add(Section.start + u64Bytes(startMs) + u64Bytes(this.#nextPosition()))
    return startMs
  }

  /** Deletes the starts that have left the sliding window. */
  trimStarts(nowMs: number): void {
    this.#index.remove(this.#index.rankOf(Section.start), this.#windowStart(nowMs))
  }

  #windowStart(nowMs: number): number {
    return this.#index.rankOf(Section.start + u64Bytes(Math.max(0, nowMs - this.#controls['rate-ms'] + 1)))
  }

  /** A start must be a whole window after the one that precedes it by `rate-max` starts. */
  #permittedMs(): number {
    const { 'rate-max': max, 'rate-ms': windowMs } = this.#controls
    if (max === 0) return 0
    const { from, to } = this.#index.range(Section.start)
    return to - from < max ? 0 : readU64(this.#index.at(to - max), 1) + windowMs
  }

  #freeSlots(): number {
    const { paused, concurrency } = this.#controls
    if (paused === 1) return 0
    return concurrency === 0 ? Infinity : concurrency - this.#index.sizeOf(Section.leased)
  }
}
