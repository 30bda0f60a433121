/**
 * Which slots a group has, and what is happening to them: the machine's scope (base/machine.ts), so that it is at hand
 * for every command. Empty until the first slot moves: then the group has what it was founded with, and need not look.
 * States and their order: docs/internals/formats/moving-slots.md.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { type GroupId, SLOT_COUNT } from '../../base/ids.ts'

/** As operators are shown them, after eRaft: Serving, BePulling (twice), Pulling, GCing. */
export type SlotState = 'serving' | 'sending' | 'frozen' | 'receiving' | 'leaving'

export type SlotRange = {
  readonly first: number
  readonly last: number
  readonly state: SlotState
  /** The number of the move; 0 while `serving`. */
  readonly move: number
  /** Where they come from or go to; 0 while `serving`. */
  readonly peer: GroupId
}

export type Scope = {
  /** Ascending and disjoint. What is in none belongs to others. */
  readonly ranges: readonly SlotRange[]
  /** For each slot, whether its commands are carried out here. */
  readonly serves: Uint8Array
}

export const NO_PEER = 0 as GroupId

export function encodeScope(ranges: readonly SlotRange[]): ByteString {
  return JSON.stringify(ranges.map(({ first, last, state, move, peer }) => [first, last, state, move, peer]))
}

/** Those of the groups of this process, which are asked for command after command, and of their last changes. */
const scopes = new Map<ByteString, Scope>()
const SCOPES_MAX = 256

/** Null for a group that has never given or taken a slot. */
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

/** What a group has that has no scope yet. */
export function scopeFoundedWith(slots: readonly (readonly [number, number])[]): Scope {
  return makeScope(slots.map(([first, last]) => ({ first, last, state: 'serving', move: 0, peer: NO_PEER })))
}

function makeScope(ranges: readonly SlotRange[]): Scope {
  const serves = new Uint8Array(SLOT_COUNT)
  for (const { first, last, state } of ranges) {
    assert(first <= last && last < SLOT_COUNT, 'a range of slots that is none')
    if (isServed(state)) serves.fill(1, first, last + 1)
  }
  return { ranges, serves }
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

/** What is served, as text: `0-99,200-16383`. Equal for equal slots. */
export function servedSlots({ ranges }: Scope): string {
  return formatSlots(ranges.filter(({ state }) => isServed(state)).map(({ first, last }) => [first, last]))
}

/** `ranges`: ascending. Those that touch become one. */
export function formatSlots(ranges: readonly (readonly [number, number])[]): string {
  const joined: [number, number][] = []
  for (const [first, last] of ranges) {
    const before = joined.at(-1)
    if (before !== undefined && before[1] + 1 === first) before[1] = last
    else joined.push([first, last])
  }
  return joined.map(([first, last]) => `${first}-${last}`).join(',')
}

/** `ranges` with [first, last] in another state, or (null) without them. Neighbours that are served alike are joined. */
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
    const isOne = before?.state === 'serving' && range.state === 'serving' && before.last + 1 === range.first
    if (before !== undefined && isOne) joined[joined.length - 1] = { ...before, last: range.last }
    else joined.push(range)
  }
  return joined
}
