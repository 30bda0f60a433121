/**
 * The assignment of slots to groups, and the control group's pure decisions about changing it.
 *
 * The catalog lists the moves in progress, and slots belong to their old group until the move is done. Each
 * configuration (an assignment of all slots) has a sequential number that is never reused. Key slots and buckets are
 * balanced separately, by the same planner.
 */
import assert from 'node:assert/strict'
import { BUCKET_COUNT, FIRST_BUCKET_SLOT, isBucketSlot } from '../../base/buckets.ts'
import { type GroupId, SLOT_COUNT } from '../../base/ids.ts'
import {
  type Catalog,
  type Decision,
  type GroupRecord,
  hasBuckets,
  type SlotMove,
  withGroups,
} from './catalog.ts'

/**
 * The most slots per move. Clients wait for a move's final phase, which is short only if the move is small.
 */
const MOVE_SLOTS_MAX = 512

/** Moves every slot in [first, last] that another group owns to `to`. */
export function moveSlots(catalog: Catalog, first: number, last: number, to: GroupId): Decision {
  if (!isRangeBelow(SLOT_COUNT, first, last))
    return {
      refusal: `${first}-${last} is not a valid slot range: slots are numbered from 0 to ${SLOT_COUNT - 1}`,
    }
  return moveRange(catalog, 'slots', first, last, to)
}

/** Moves every bucket in [first, last] that another group owns to `to`. */
export function moveBuckets(catalog: Catalog, first: number, last: number, to: GroupId): Decision {
  if (!isRangeBelow(BUCKET_COUNT, first, last))
    return {
      refusal: `${first}-${last} is not a valid bucket range: buckets are numbered from 0 to ${BUCKET_COUNT - 1}`,
    }
  if (!hasBuckets(catalog))
    return { refusal: 'there are no buckets to move: the cluster has no sharded table' }
  const view = bucketView(catalog)
  const rival = view.moves.find((move) => move.first >= first && move.first <= last && move.to !== to)
  if (rival !== undefined)
    return {
      refusal: `bucket ${rival.first} is already moving to group ${rival.to} (move ${rival.number}): wait for it, or cancel it`,
    }
  const planned = moveRange(view, 'buckets', first, last, to)
  return 'refusal' in planned ? planned : { catalog: adoptMoves(catalog, planned.catalog, FIRST_BUCKET_SLOT) }
}

/**
 * Spreads the buckets evenly over the groups, unless they have owners. They are still empty and no slot changes its owner, so
 * this needs neither a move nor a new configuration.
 */
export function assignBuckets(catalog: Catalog): Catalog {
  if (hasBuckets(catalog)) return catalog
  const owners = catalog.groups.filter(acceptsSlots)
  const all = Array.from({ length: BUCKET_COUNT }, (_, bucket) => bucket)
  const shares = Map.groupBy(all, (bucket) => owners[Math.floor((bucket * owners.length) / BUCKET_COUNT)])
  const groups = catalog.groups.map((one) => {
    const buckets = shares.get(one)
    return buckets === undefined ? one : { ...one, buckets }
  })
  return { ...catalog, groups }
}

/** The planner's input for key slots. */
function keySlotView(catalog: Catalog): Catalog {
  return { ...catalog, moves: catalog.moves.filter(({ first }) => !isBucketSlot(first)) }
}

/** The planner's input for buckets: bucket N appears as slot N. Each has its own range, and therefore its own move. */
function bucketView(catalog: Catalog): Catalog {
  return {
    ...catalog,
    groups: catalog.groups.map((one) => ({
      ...one,
      slots: (one.buckets ?? []).map((bucket) => [bucket, bucket]),
    })),
    moves: catalog.moves
      .filter(({ first }) => isBucketSlot(first))
      .map((move) => shift(move, -FIRST_BUCKET_SLOT)),
  }
}

/** Adds the moves that were planned in a view of the catalog, whose slot 0 is `offset`. */
function adoptMoves(catalog: Catalog, { moves, nextMove }: Catalog, offset: number): Catalog {
  const added = moves.filter(({ number }) => number >= catalog.nextMove).map((move) => shift(move, offset))
  return added.length === 0 ? catalog : { ...catalog, nextMove, moves: [...catalog.moves, ...added] }
}

function shift(move: SlotMove, offset: number): SlotMove {
  return { ...move, first: move.first + offset, last: move.last + offset }
}

function planKeySlots(catalog: Catalog, plan: (view: Catalog) => Catalog): Catalog {
  return adoptMoves(catalog, plan(keySlotView(catalog)), 0)
}

function planBuckets(catalog: Catalog, plan: (view: Catalog) => Catalog): Catalog {
  return adoptMoves(catalog, plan(bucketView(catalog)), FIRST_BUCKET_SLOT)
}

function isRangeBelow(end: number, first: number, last: number): boolean {
  return (
    Number.isSafeInteger(first) && Number.isSafeInteger(last) && first >= 0 && first <= last && last < end
  )
}

function moveRange(
  catalog: Catalog,
  unit: 'slots' | 'buckets',
  first: number,
  last: number,
  to: GroupId,
): Decision {
  const target = catalog.groups.find(({ group }) => group === to)
  if (target === undefined) {
    const known = catalog.groups.map(({ group }) => group).join(', ')
    return { refusal: `there is no data group ${to}; the data groups are ${known}` }
  }
  if (target.founding !== null) return { refusal: `group ${to} is being created; retry in a moment` }
  if (target.isLeaving) return { refusal: `group ${to} is being removed and cannot take ${unit}` }
  const busy = catalog.moves.find((move) => move.first <= last && move.last >= first)
  if (busy !== undefined && isAlreadyRequested(catalog, first, last, to)) return { catalog }
  if (busy !== undefined)
    return {
      refusal: `${unit} ${busy.first}-${busy.last} are already moving to group ${busy.to} (move ${busy.number}): wait for it, or cancel it`,
    }
  return { catalog: withMoves(catalog, splitIntoMoves(catalog, first, last, to)) }
}

/** Detects a repeated request: every slot is already owned by `to` or moving to it. */
function isAlreadyRequested({ groups, moves }: Catalog, first: number, last: number, to: GroupId): boolean {
  const there = groups.find(({ group }) => group === to)?.slots ?? []
  const coming = moves.filter((move) => move.to === to && !move.isCancelled)
  const ranges = [...there, ...coming.map((move) => [move.first, move.last] as const)]
  for (let next = first; next <= last;) {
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
  return emptyLeavingGroups(reassignSlots({ ...catalog, moves }, move.first, move.last, move.to))
}

/** Makes `to` the owner of a range of key slots, or of the slot of one bucket, in a new configuration. */
export function reassignSlots(catalog: Catalog, first: number, last: number, to: GroupId): Catalog {
  const groups = catalog.groups.map((one) => {
    if (isBucketSlot(first)) return afterBucketMove(one, first - FIRST_BUCKET_SLOT, to)
    const others = one.slots.flatMap(([begin, end]) => without(begin, end, { first, last }))
    return { ...one, slots: one.group === to ? joinRanges([...others, [first, last]]) : others }
  })
  return withGroups(catalog, groups)
}

function afterBucketMove(record: GroupRecord, moved: number, to: GroupId): GroupRecord {
  const { group, buckets = [] } = record
  const others = buckets.filter((bucket) => bucket !== moved)
  if (group === to) return { ...record, buckets: [...others, moved].sort((left, right) => left - right) }
  return buckets.includes(moved) ? { ...record, buckets: others } : record
}

type SlotPair = readonly [first: number, last: number]

function without(first: number, last: number, gone: Pick<SlotMove, 'first' | 'last'>): readonly SlotPair[] {
  if (gone.last < first || gone.first > last) return [[first, last]]
  const before: readonly SlotPair[] = gone.first > first ? [[first, gone.first - 1]] : []
  return gone.last < last ? [...before, [gone.last + 1, last]] : before
}

export function joinRanges(ranges: readonly SlotPair[]): readonly SlotPair[] {
  const whole: SlotPair[] = []
  for (const [first, last] of ranges.toSorted(([left], [right]) => left - right)) {
    const before = whole.at(-1)
    if (before?.[1] === first - 1) whole[whole.length - 1] = [before[0], last]
    else whole.push([first, last])
  }
  return whole
}

/**
 * Moves the fewest slots that leave all groups within one key slot and one bucket of each other, and groups that are being
 * removed with none. Moves in progress count as done. Deterministic, so every replica plans the same moves.
 */
export function rebalance(catalog: Catalog, keepsKeySlots = false): Decision {
  const plan = (view: Catalog): Catalog => level(view, () => true)
  return { catalog: planBuckets(keepsKeySlots ? catalog : planKeySlots(catalog, plan), plan) }
}

/**
 * Starts moves for any slots that a group being removed still owns, because their move was aborted or they arrived after the
 * removal began.
 */
export function emptyLeavingGroups(catalog: Catalog): Catalog {
  return planBuckets(planKeySlots(catalog, drain), drain)
}

function drain(catalog: Catalog): Catalog {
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
    for (let end = last; end >= first && sources.has(group) && surplusOf(group) > 0;) {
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
