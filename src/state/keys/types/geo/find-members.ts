/** Finds the members of a sorted set that lie in an area. */
import type { ByteString } from '../../../../base/bytes.ts'
import { mapTogether } from '../aggregate/control-flow.ts'
import { checkSearchLength, ELEMENTS_MAX } from '../aggregate/limits.ts'
import type { RankRange } from '../aggregate/tree.ts'
import { scoreBytes, scoreOf } from '../sorted-set/scores.ts'
import type { SortedSet } from '../sorted-set/sorted-set.ts'
import { Area } from './areas.ts'
import { positionOfScore } from './geohash.ts'

export type Match = { readonly element: ByteString; readonly distance: number }

/** A search for the nearest members starts with a circle that has at most this many candidates per wanted member. */
const CANDIDATES_PER_MATCH = 10
const CANDIDATES_MIN = 64
/** In meters. */
const RADIUS_MIN = 1
const RADIUS_MAX = 20_100_000

/** In score order. */
export function findAll(set: SortedSet, area: Area): Match[] {
  return matchesIn(set, area, candidatesOf(set, area))
}

/** Stops after `count` matches. */
export function findAny(set: SortedSet, area: Area, count: number): Match[] {
  const matches: Match[] = []
  for (const range of candidatesOf(set, area)) {
    set.elements.search(range, false, (element) => collect(matches, area, element) < count)
    if (matches.length === count) break
  }
  return matches
}

/**
 * Returns matches that include the `count` nearest ones. Widens a small circle until it has enough matches, so searching a
 * large area stays cheap.
 */
export function findNearest(set: SortedSet, area: Area, count: number): Match[] {
  const { center, shape } = area
  const circles: (readonly [radius: number, candidates: readonly RankRange[]])[] = []
  const all = candidatesOf(set, area)
  let radius = Math.min(RADIUS_MAX, 'radius' in shape ? shape.radius : Math.min(shape.width, shape.height))
  for (
    let ranges = all;
    sizeOf(ranges) > CANDIDATES_MIN + CANDIDATES_PER_MATCH * count && radius > RADIUS_MIN;
  ) {
    radius /= 2
    ranges = candidatesOf(set, new Area(center, { radius }))
    circles.unshift([radius, ranges])
  }
  for (const [within, candidates] of circles) {
    const matches = matchesIn(set, area, candidates).filter(({ distance }) => distance <= within)
    if (matches.length >= count) return matches
  }
  return matchesIn(set, area, all)
}

function candidatesOf({ elements }: SortedSet, area: Area): readonly RankRange[] {
  const bounds = area.cover().map(({ from, to }) => [scoreBytes(from), scoreBytes(to)] as const)
  elements.prefetch(bounds.flat())
  return bounds.map(([from, to]) => ({ from: elements.rankOf(from), to: elements.rankOf(to) }))
}

function matchesIn({ key, elements }: SortedSet, area: Area, candidates: readonly RankRange[]): Match[] {
  checkSearchLength(sizeOf(candidates))
  const matches: Match[] = []
  mapTogether(key.transaction, candidates, ({ from, to }) => {
    for (let at = from; at < to; at += ELEMENTS_MAX)
      for (const element of elements.slice(at, Math.min(to, at + ELEMENTS_MAX)))
        collect(matches, area, element)
  })
  return matches
}

/** Returns the number of matches so far. */
function collect(matches: Match[], area: Area, element: ByteString): number {
  const distance = area.distanceOf(positionOfScore(scoreOf(element)))
  return distance < 0 ? matches.length : matches.push({ element, distance })
}

function sizeOf(ranges: readonly RankRange[]): number {
  return ranges.reduce((size, { from, to }) => size + to - from, 0)
}
