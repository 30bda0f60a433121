/**
 * A group's slots and their states. They are stored as the state machine's scope (base/machine.ts), so that
 * every command has them without a read. The scope is empty until the first move; the group then still has
 * its initial slots and needs no check. Likewise, it lists buckets only from the group's first bucket move on.
 * docs/internals/formats/moving-slots.md describes the states.
 */
import assert from 'node:assert/strict'
import { FIRST_BUCKET_SLOT, isBucketSlot, SLOT_END } from '../../../base/buckets.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { type GroupId, SLOT_COUNT } from '../../../base/ids.ts'

/** The eRaft API reports these states as Serving, BePulling (both `sending` and `frozen`), Pulling and GCing. */
export type SlotState = 'serving' | 'sending' | 'frozen' | 'receiving' | 'leaving'

export type SlotRange = {
  readonly first: number
  readonly last: number
  readonly state: SlotState
  /** The number of the move; 0 while `serving`, and for slots that a recovery has disowned. */
  readonly move: number
  /** The other group of the move; 0 while `serving`. */
  readonly peer: GroupId
}

export type Scope = {
  /** Ascending and disjoint. Key slots outside all ranges belong to other groups, as do buckets once they are listed. */
  readonly ranges: readonly SlotRange[]
  /** For each slot, whether this group executes its commands. */
  readonly serves: Uint8Array
  readonly servesAllKeys: boolean
}

export const NO_PEER = 0 as GroupId

/**
 * A pseudo-slot whose range marks a scope that lists its buckets, even if the group has none left. It is adjacent to no slot,
 * so its range is never merged.
 */
const LISTS_BUCKETS = FIRST_BUCKET_SLOT - 2

export function encodeScope(ranges: readonly SlotRange[]): ByteString {
  return JSON.stringify(ranges.map(({ first, last, state, move, peer }) => [first, last, state, move, peer]))
}

/** Caches the current and recent scopes of this process's groups, because every command needs one. */
const scopes = new Map<ByteString, Scope>()
const SCOPES_MAX = 256

/** Null for a group that has never sent or received a slot. */
export function scopeOf(text: ByteString): Scope | null {
  if (text === '') return null
  const known = scopes.get(text)
  if (known !== undefined) return known
  const rows = JSON.parse(text) as readonly (readonly [number, number, SlotState, number, GroupId])[]
  const scope = makeScope(
    rows.map(([first, last, state, move, peer]) => ({ first, last, state, move, peer })),
  )
  if (scopes.size >= SCOPES_MAX) scopes.clear()
  scopes.set(text, scope)
  return scope
}

/** The implicit scope of a group that still has its initial slots. */
export function bootstrapScope(slots: readonly (readonly [number, number])[]): Scope {
  return makeScope(slots.map(([first, last]) => ({ first, last, state: 'serving', move: 0, peer: NO_PEER })))
}

/** The scope at the start of a move of `slot`. `initial` holds the group's initial key slots and buckets, ascending. */
export function scopeForMove(
  stored: Scope | null,
  slot: number,
  initial: readonly (readonly [number, number])[],
): Scope {
  const scope = stored ?? bootstrapScope(initial.filter(([first]) => !isBucketSlot(first)))
  if (!isBucketSlot(slot) || listsBuckets(scope.ranges)) return scope
  const buckets = initial.filter(([first]) => isBucketSlot(first))
  return makeScope([...scope.ranges, ...bootstrapScope([[LISTS_BUCKETS, LISTS_BUCKETS], ...buckets]).ranges])
}

function listsBuckets(ranges: readonly SlotRange[]): boolean {
  return ranges.some(({ first }) => first === LISTS_BUCKETS)
}

/** Whether the group serves exactly these buckets, or still has its initial ones. */
export function servesBuckets({ ranges, serves }: Scope, buckets: readonly number[]): boolean {
  return (
    !listsBuckets(ranges) ||
    serves.subarray(FIRST_BUCKET_SLOT).every((served, bucket) => (served === 1) === buckets.includes(bucket))
  )
}

function makeScope(ranges: readonly SlotRange[]): Scope {
  const serves = new Uint8Array(SLOT_END)
  // Until the group takes part in a bucket move, no catalog routes another group's bucket to it.
  if (!listsBuckets(ranges)) serves.fill(1, FIRST_BUCKET_SLOT)
  for (const { first, last, state } of ranges) {
    assert(first <= last && last < SLOT_END, 'invalid slot range')
    if (isServed(state)) serves.fill(1, first, last + 1)
  }
  return { ranges, serves, servesAllKeys: !serves.subarray(0, SLOT_COUNT).includes(0) }
}

function isServed(state: SlotState): boolean {
  return state === 'serving' || state === 'sending'
}

export function rangeOfSlot({ ranges }: Scope, slot: number): SlotRange | null {
  return ranges.find(({ first, last }) => slot >= first && slot <= last) ?? null
}

export function rangeOfMove({ ranges }: Scope, move: number): SlotRange | null {
  return ranges.find((range) => range.move === move) ?? null
}

/** The served key slots in canonical text form, such as `0-99,200-16383`. */
export function servedSlots({ ranges }: Scope): string {
  const served = ranges.filter(({ first, state }) => first < SLOT_COUNT && isServed(state))
  return formatSlots(served.map(({ first, last }) => [first, last]))
}

/** `ranges` must be ascending. Adjacent ranges are merged. */
export function formatSlots(ranges: readonly (readonly [number, number])[]): string {
  const joined: [number, number][] = []
  for (const [first, last] of ranges) {
    const before = joined.at(-1)
    if (before !== undefined && before[1] + 1 === first) before[1] = last
    else joined.push([first, last])
  }
  return joined.map(([first, last]) => `${first}-${last}`).join(',')
}

/**
 * Returns `ranges` with [first, last] in a new state, or removed if `become` is null. Adjacent serving ranges
 * are merged.
 */
export function changeSlots(
  ranges: readonly SlotRange[],
  first: number,
  last: number,
  become: Pick<SlotRange, 'state' | 'move' | 'peer'> | null,
): readonly SlotRange[] {
  const changed: SlotRange[] = []
  for (const range of ranges) {
    if (range.first < first) changed.push({ ...range, last: Math.min(range.last, first - 1) })
    if (range.last > last) changed.push({ ...range, first: Math.max(range.first, last + 1) })
  }
  if (become !== null) changed.push({ first, last, ...become })
  changed.sort((left, right) => left.first - right.first)
  const joined: SlotRange[] = []
  for (const range of changed) {
    const before = joined.at(-1)
    const isAdjacent =
      before?.state === 'serving' && range.state === 'serving' && before.last + 1 === range.first
    if (before !== undefined && isAdjacent) joined[joined.length - 1] = { ...before, last: range.last }
    else joined.push(range)
  }
  return joined
}
