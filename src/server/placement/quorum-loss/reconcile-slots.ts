/**
 * Gives every slot exactly one owner, although the lost groups may have missed steps of a slot move
 * (docs/internals/design/quorum-recovery.md#slots). Pure.
 *
 * The groups' own scopes are the truth, and the catalog is corrected to match them. Only lost groups are changed.
 */
import { BUCKET_COUNT, FIRST_BUCKET_SLOT, isBucketSlot } from '../../../base/buckets.ts'
import { type GroupId, SLOT_COUNT } from '../../../base/ids.ts'
import {
  allSlotsOf,
  type Catalog,
  groupOfSlot,
  moveOfSlot,
  type SlotMove,
} from '../../../state/cluster/catalog.ts'
import type { SlotCorrections } from '../../../state/cluster/quorum-recovery.ts'
import type { DisownedSlots } from '../../../state/keys/slots/recover-group.ts'
import type { SlotRange } from '../../../state/keys/slots/scope.ts'
import type { RecoveryRefusal } from './choose-survivor.ts'

/** The slots of a group at the end of its best log. */
export type Holding = {
  readonly group: GroupId
  /** The group has lost its quorum, and perhaps its newest entries. */
  readonly isLost: boolean
  /** Includes the buckets. Null if the group has yet to be restored, so that its slots cannot be checked. */
  readonly ranges: readonly SlotRange[] | null
  /** The moves in which the group has taken over or released the slots. */
  readonly takenMoves: readonly number[]
}

export type SlotPlan = SlotCorrections & {
  /** The slots that lost groups must give up. */
  readonly disowned: readonly (DisownedSlots & { readonly group: GroupId })[]
  /** The moves that lost groups must abandon, because the cluster has ended them. */
  readonly abandoned: readonly { readonly group: GroupId; readonly move: number }[]
  readonly refusals: readonly RecoveryRefusal[]
}

/** A group's part in a span of slots. */
type Claim = SlotRange & Pick<Holding, 'group' | 'isLost' | 'takenMoves'>
type Span = { readonly first: number; readonly last: number }
type Draft = { [Key in keyof SlotPlan]: SlotPlan[Key][number][] }

const WHOLE_RESTORE = 'Bring back one of the lost nodes, or restore the whole cluster from a backup.'

export function reconcileSlots(
  catalog: Catalog,
  holdings: readonly Holding[],
  isControlLost: boolean,
): SlotPlan {
  const plan: Draft = {
    reassigned: [],
    droppedMoves: [],
    adoptedMoves: [],
    disowned: [],
    abandoned: [],
    refusals: [],
  }
  for (const span of spansOf(catalog, holdings)) {
    const claims = holdings.flatMap(({ ranges, ...holder }) =>
      (ranges ?? [])
        .filter(({ first, last, state }) => first <= span.first && span.last <= last && state !== 'leaving')
        .map((range) => ({ ...range, ...holder })),
    )
    const named = [groupOfSlot(catalog, span.first), moveOfSlot(catalog, span.first)?.to]
    const involved = holdings.filter(
      ({ group }) => named.includes(group) || claims.some((one) => one.group === group),
    )
    if (involved.some(({ ranges }) => ranges === null)) continue
    // Moves between healthy groups continue during the survey, so their reports need not agree with each other.
    if (isControlLost || involved.some(({ isLost }) => isLost)) reconcileSpan(plan, catalog, span, claims)
  }
  return plan
}

function reconcileSpan(plan: Draft, catalog: Catalog, span: Span, claims: readonly Claim[]): void {
  const refuse = (problem: string): void => {
    plan.refusals.push({ reason: `${describeSpan(span)}: ${problem}`, alternative: WHOLE_RESTORE })
  }
  const holders = claims.filter(({ state }) => state !== 'receiving')
  const listed = moveOfSlot(catalog, span.first)
  const owner = chooseOwner(holders, groupOfSlot(catalog, span.first), listed)
  if (owner === undefined)
    return refuse(
      holders.length === 0
        ? 'they have moved, and no surviving replica has received them'
        : `groups ${holders.map(({ group }) => group).join(' and ')} both hold them, and nothing shows which is newer`,
    )
  if (!catalog.groups.some(({ group, founding }) => group === owner.group && founding === null))
    return refuse(`they belong to group ${owner.group}, whose creation the control group has lost`)
  // A healthy source that is frozen still has to release the slots, so its move stays in the catalog.
  const source = holders.find((one) => one !== owner && !one.isLost) ?? owner
  if (groupOfSlot(catalog, span.first) !== source.group) plan.reassigned.push({ ...span, to: source.group })
  let move = listed?.from === source.group ? listed : undefined
  if (listed !== undefined && move === undefined && !plan.droppedMoves.includes(listed.number))
    plan.droppedMoves.push(listed.number)
  move ??= adoptMove(plan, catalog, source, claims)
  for (const claim of claims) {
    const { group, state, isLost } = claim
    if (isLost && claim !== owner && state !== 'receiving')
      plan.disowned.push({ ...span, group, peer: owner.group })
    else if (state === 'serving' || claim.move === move?.number) continue
    else if (!isLost) return refuse(`group ${group} takes part in move ${claim.move}, which cannot continue`)
    else if (!plan.abandoned.some((one) => one.group === group && one.move === claim.move))
      plan.abandoned.push({ group, move: claim.move })
  }
}

/** Returns the holder with the newest data, or undefined if the evidence does not single one out. */
function chooseOwner(
  holders: readonly Claim[],
  listedOwner: GroupId | null,
  listedMove: SlotMove | undefined,
): Claim | undefined {
  if (holders.length <= 1) return holders[0]
  // A healthy group has lost nothing, so it owns the slots unless it has frozen them for a target that has taken them over.
  const [healthy, ...others] = holders
    .filter(({ isLost }) => !isLost)
    .sort((left, right) => Number(left.state === 'frozen') - Number(right.state === 'frozen'))
  if (healthy !== undefined) {
    if (others.some(({ state, peer }) => state !== 'frozen' || peer !== healthy.group)) return undefined
    const target = holders.find(
      ({ group, takenMoves }) => group === healthy.peer && takenMoves.includes(healthy.move),
    )
    return healthy.state === 'frozen' ? (target ?? healthy) : healthy
  }
  const moves = [
    ...holders,
    ...(listedMove === undefined ? [] : [{ move: listedMove.number, peer: listedMove.to }]),
  ]
  const target = holders.find(({ group, takenMoves }) =>
    moves.some(({ move, peer }) => peer === group && takenMoves.includes(move)),
  )
  return target ?? holders.find(({ group }) => group === listedOwner)
}

/** Returns the move of the source's slots if the groups have begun it and the catalog is too old to know it. */
function adoptMove(
  plan: Draft,
  catalog: Catalog,
  source: Claim,
  claims: readonly Claim[],
): SlotMove | undefined {
  const begun =
    source.state === 'serving'
      ? claims.find(({ state, peer }) => state === 'receiving' && peer === source.group)
      : source
  if (begun === undefined || begun.move < catalog.nextMove) return undefined
  const { move: number, first, last } = begun
  const to = begun === source ? source.peer : begun.group
  if (!catalog.groups.some(({ group, founding }) => group === to && founding === null)) return undefined
  const move = { number, first, last, from: source.group, to, isCancelled: false }
  if (!plan.adoptedMoves.some((one) => one.number === number)) plan.adoptedMoves.push(move)
  return move
}

/** Splits the assigned slots wherever the catalog or a group changes its view of them. Each bucket is a span of its own. */
function spansOf(catalog: Catalog, holdings: readonly Holding[]): readonly Span[] {
  const ranges = [
    ...catalog.groups.flatMap(allSlotsOf),
    ...[...catalog.moves, ...holdings.flatMap((one) => one.ranges ?? [])].map(
      ({ first, last }) => [first, last] as const,
    ),
  ]
  const buckets = Array.from({ length: BUCKET_COUNT + 1 }, (_, bucket) => FIRST_BUCKET_SLOT + bucket)
  const starts = [
    ...new Set([SLOT_COUNT, ...buckets, ...ranges.flatMap(([first, last]) => [first, last + 1])]),
  ].sort((left, right) => left - right)
  return starts
    .slice(0, -1)
    .map((first, at) => ({ first, last: (starts[at + 1] as number) - 1 }))
    .filter(({ first }) => groupOfSlot(catalog, first) !== null)
}

function describeSpan({ first, last }: Span): string {
  return isBucketSlot(first) ? `the rows of bucket ${first - FIRST_BUCKET_SLOT}` : `slots ${first}-${last}`
}
