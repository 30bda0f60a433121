/**
 * The assignment of slots to groups, and the control group's pure decisions about changing it.
 *
 * The catalog lists the moves in progress, and slots belong to their old group until the move is done. Each
 * configuration (an assignment of all slots) has a sequential number that is never reused.
 */
import assert from 'node:assert/strict'
import { type GroupId, SLOT_COUNT } from '../base/ids.ts'
import { type Catalog, type Decision, type GroupRecord, type SlotMove, withGroups } from './catalog.ts'

/**
 * The most slots per move. Clients wait for a move's final phase, which is short only if the move is small.
 */
const MOVE_SLOTS_MAX = 512

/** Moves every slot in [first, last] that another group owns to `to`. */
export function moveSlots(catalog: Catalog, first: number, last: number, to: GroupId): Decision {
  const isRange = Number.isSafeInteger(first) && Number.isSafeInteger(last) && first >= 0 && first <= last
  if (!isRange || last >= SLOT_COUNT)
    return {
      refusal: `${first}-${last} is not a valid slot range: slots are numbered from 0 to ${SLOT_COUNT - 1}`,
    }
  const target = catalog.groups.find(({ group }) => group === to)
  if (target === undefined) {
    const known = catalog.groups.map(({ group }) => group).join(', ')
    return { refusal: `there is no data group ${to}; the data groups are ${known}` }
  }
  if (target.founding !== null) return { refusal: `group ${to} is being created; retry in a moment` }
  if (target.isLeaving) return { refusal: `group ${to} is being removed and cannot take slots` }
  const busy = catalog.moves.find((move) => move.first <= last && move.last >= first)
  if (busy !== undefined && isAlreadyRequested(catalog, first, last, to)) return { catalog }
  if (busy !== undefined)
    return {
      refusal: `slots ${busy.first}-${busy.last} are already moving to group ${busy.to} (move ${busy.number}): wait for it, or cancel it`,
    }
  return { catalog: withMoves(catalog, splitIntoMoves(catalog, first, last, to)) }
}

/** Detects a repeated request: every slot is already owned by `to` or moving to it. */
function isAlreadyRequested({ groups, moves }: Catalog, first: number, last: number, to: GroupId): boolean {
  const there = groups.find(({ group }) => group === to)?.slots ?? []
  const coming = moves.filter((move) => move.to === to && !move.isCancelled)
  const ranges = [...there, ...coming.map((move) => [move.first, move.last] as const)]
  for (let next = first; next <= last; ) {
    const range = ranges.find(([begin, end]) => begin <= next && end >= next)
    if (range === undefined) return false
    next = range[1] + 1
  }
  return true
}

type Owned = { readonly first: number; readonly last: number; readonly group: GroupId }

function ownedRanges({ groups }: Catalog): readonly Owned[] {
  return groups
    .flatMap(({ group, slots }) => slots.map(([first, last]) => ({ first, last, group })))
    .sort((left, right) => left.first - right.first)
}

/** Splits the range into moves of at most `MOVE_SLOTS_MAX` slots with one source each. */
function splitIntoMoves(
  catalog: Catalog,
  first: number,
  last: number,
  to: GroupId,
): readonly Omit<SlotMove, 'number'>[] {
  const planned: Omit<SlotMove, 'number'>[] = []
  for (const owned of ownedRanges(catalog)) {
    const end = Math.min(owned.last, last)
    if (owned.group === to) continue
    for (let begin = Math.max(owned.first, first); begin <= end; begin += MOVE_SLOTS_MAX) {
      const until = Math.min(end, begin + MOVE_SLOTS_MAX - 1)
      planned.push({ first: begin, last: until, from: owned.group, to, isCancelled: false })
    }
  }
  return planned
}

function withMoves(catalog: Catalog, planned: readonly Omit<SlotMove, 'number'>[]): Catalog {
  const numbered = planned.map((move, at) => ({ number: catalog.nextMove + at, ...move }))
  return {
    ...catalog,
    nextMove: catalog.nextMove + planned.length,
    moves: [...catalog.moves, ...numbered],
  }
}

/** The slots stay with their old group, unless they have already been handed over. */
export function cancelMove(catalog: Catalog, number: number): Decision {
  const move = catalog.moves.find((candidate) => candidate.number === number)
  if (move === undefined) return { refusal: `move ${number} is not in progress` }
  const moves = catalog.moves.map((one) => (one === move ? { ...one, isCancelled: true } : one))
  return { catalog: { ...catalog, moves } }
}

/** If `isDone`, the new group owns the slots. Otherwise the move was aborted and the old group keeps them. */
export function endMove(catalog: Catalog, number: number, isDone: boolean): Catalog {
  const move = catalog.moves.find((candidate) => candidate.number === number)
  if (move === undefined) return catalog
  const moves = catalog.moves.filter((candidate) => candidate !== move)
  if (!isDone) return emptyLeavingGroups({ ...catalog, moves })
  const groups = catalog.groups.map((one) => {
    const others = one.slots.flatMap(([first, last]) => without(first, last, move))
    return { ...one, slots: one.group === move.to ? joined([...others, [move.first, move.last]]) : others }
  })
  return emptyLeavingGroups({ ...withGroups(catalog, groups), moves })
}

type SlotPair = readonly [first: number, last: number]

function without(first: number, last: number, gone: Pick<SlotMove, 'first' | 'last'>): readonly SlotPair[] {
  if (gone.last < first || gone.first > last) return [[first, last]]
  const before: readonly SlotPair[] = gone.first > first ? [[first, gone.first - 1]] : []
  return gone.last < last ? [...before, [gone.last + 1, last]] : before
}

function joined(ranges: readonly SlotPair[]): readonly SlotPair[] {
  const whole: SlotPair[] = []
  for (const [first, last] of ranges.toSorted(([left], [right]) => left - right)) {
    const before = whole.at(-1)
    if (before?.[1] === first - 1) whole[whole.length - 1] = [before[0], last]
    else whole.push([first, last])
  }
  return whole
}

/**
 * Moves the fewest slots that leave all groups within one slot of each other, and groups that are being
 * removed with none. Moves in progress count as done. Deterministic, so every replica plans the same moves.
 */
export function rebalance(catalog: Catalog): Decision {
  return { catalog: level(catalog, () => true) }
}

/**
 * Starts moves for any slots that a group being removed still owns, because their move was aborted or they arrived after the
 * removal began.
 */
export function emptyLeavingGroups(catalog: Catalog): Catalog {
  const isDone = catalog.groups.every((one) => !one.isLeaving || countOfStaying(catalog, one) === 0)
  return isDone ? catalog : level(catalog, ({ isLeaving }) => isLeaving)
}

/** The number of the group's slots that are not in a move. */
function countOfStaying({ moves }: Catalog, { group, slots }: GroupRecord): number {
  let count = countOfSlots(slots)
  for (const { first, last, from } of moves) if (from === group) count -= last - first + 1
  return count
}

function countOfSlots(slots: readonly SlotPair[]): number {
  return slots.reduce((count, [first, last]) => count + last - first + 1, 0)
}

function level(catalog: Catalog, mayGive: (group: GroupRecord) => boolean): Catalog {
  const surplus = surpluses(catalog)
  const surplusOf = (group: GroupId): number => surplus.get(group) ?? 0
  const sources = new Set(catalog.groups.filter(mayGive).map(({ group }) => group))
  const changes: { readonly first: number; readonly last: number; readonly to: GroupId }[] = []
  // Take slots from the end, so that a group's remaining range stays contiguous.
  for (const { first, last, group } of stayingRanges(catalog).toReversed()) {
    for (let end = last; end >= first && sources.has(group) && surplusOf(group) > 0; ) {
      const to = catalog.groups.find((one) => surplusOf(one.group) < 0)?.group
      assert(to !== undefined, 'a surplus implies a deficit in another group')
      const count = Math.min(end - first + 1, surplusOf(group), -surplusOf(to))
      surplus.set(group, surplusOf(group) - count)
      surplus.set(to, surplusOf(to) + count)
      changes.push({ first: end - count + 1, last: end, to })
      end -= count
    }
  }
  let next = catalog
  for (const { first, last, to } of changes.toReversed()) {
    const placed = moveSlots(next, first, last, to)
    assert('catalog' in placed)
    next = placed.catalog
  }
  return next
}

/** The ranges that are not in a move, ascending. */
function stayingRanges(catalog: Catalog): readonly Owned[] {
  const moves = catalog.moves.toSorted((left, right) => left.first - right.first)
  const staying: Owned[] = []
  for (const { first, last, group } of ownedRanges(catalog)) {
    let begin = first
    for (const move of moves) {
      if (move.last < first || move.first > last) continue
      if (move.first > begin) staying.push({ first: begin, last: move.first - 1, group })
      begin = move.last + 1
    }
    if (begin <= last) staying.push({ first: begin, last, group })
  }
  return staying
}

/** Whether the group can receive slots. */
export function acceptsSlots({ isLeaving, founding }: GroupRecord): boolean {
  return !isLeaving && founding === null
}

/**
 * Each group's slot count above its equal share, once current moves finish. The largest groups keep the
 * remainder.
 */
function surpluses({ groups, moves }: Catalog): Map<GroupId, number> {
  const counts = new Map(groups.map(({ group, slots }) => [group, countOfSlots(slots)]))
  const countOf = (group: GroupId): number => counts.get(group) ?? 0
  for (const { first, last, from, to, isCancelled } of moves) {
    if (isCancelled) continue
    counts.set(from, countOf(from) - (last - first + 1))
    counts.set(to, countOf(to) + (last - first + 1))
  }
  const total = [...counts.values()].reduce((sum, count) => sum + count, 0)
  const staying = groups.filter(acceptsSlots).map(({ group }) => group)
  const share = Math.floor(total / staying.length)
  const rest = total - share * staying.length
  const ranked = staying.sort((left, right) => countOf(right) - countOf(left) || left - right)
  for (const [at, group] of ranked.entries()) counts.set(group, countOf(group) - share - (at < rest ? 1 : 0))
  return counts
}
