/** Distances on a sphere, and the score ranges that cover a circle or a box. All lengths are in meters. */
import { cellOf, GRID_CELLS, interleave, LATITUDE_MAX, LONGITUDE_MAX, type Position } from './geohash.ts'
import { arcsine, cosine, sine } from './trigonometry.ts'

/** The same radius that Redis uses. */
const EARTH_RADIUS = 6_372_797.560856
const RADIANS = Math.PI / 180
/** Widens the bounds of an area, so that rounding cannot exclude a position on its edge. */
const MARGIN_DEGREES = 1e-5
/**
 * The maximum width and height, in grid blocks, of the region searched for an area. More blocks fit the area better, but
 * each costs a tree search.
 */
const BLOCKS_MAX = 4

export type Shape = { readonly radius: number } | { readonly width: number; readonly height: number }

/** Scores from `from` up to, but not including, `to`. */
export type ScoreRange = { readonly from: number; to: number }

/** The haversine formula. A caller that measures many distances from `one` passes the cosine of its latitude. */
export function distanceBetween(
  one: Position,
  other: Position,
  oneCosine = cosine(one.latitude * RADIANS),
): number {
  const across = sine((other.longitude * RADIANS - one.longitude * RADIANS) / 2)
  if (across === 0) return meridianDistance(one, other)
  const along = sine((other.latitude * RADIANS - one.latitude * RADIANS) / 2)
  const narrowing = oneCosine * cosine(other.latitude * RADIANS)
  return 2 * EARTH_RADIUS * arcsine(Math.sqrt(along * along + narrowing * across * across))
}

function meridianDistance(one: Position, other: Position): number {
  return EARTH_RADIUS * Math.abs(other.latitude * RADIANS - one.latitude * RADIANS)
}

export class Area {
  readonly center: Position
  readonly shape: Shape
  readonly #cosine: number
  /** The maximum latitude and longitude differences, in degrees, between the center and any position in the area. */
  readonly #latitudeReach: number
  readonly #longitudeReach: number

  constructor(center: Position, shape: Shape) {
    const angle = ('radius' in shape ? shape.radius : shape.height / 2) / EARTH_RADIUS
    this.center = center
    this.shape = shape
    this.#cosine = cosine(center.latitude * RADIANS)
    this.#latitudeReach = angle / RADIANS + MARGIN_DEGREES
    this.#longitudeReach = this.#longitudeAngle() / RADIANS + MARGIN_DEGREES
  }

  /** The distance from the center, or -1 outside the area. A box's width is measured at the position's latitude. */
  distanceOf(position: Position): number {
    const { center, shape } = this
    const east = Math.abs(position.longitude - center.longitude)
    if (Math.min(east, 360 - east) > this.#longitudeReach) return -1
    if (Math.abs(position.latitude - center.latitude) > this.#latitudeReach) return -1
    if ('radius' in shape) {
      const distance = distanceBetween(center, position, this.#cosine)
      return distance <= shape.radius ? distance : -1
    }
    if (meridianDistance(position, center) > shape.height / 2) return -1
    const sameLatitude = { longitude: center.longitude, latitude: position.latitude }
    return distanceBetween(position, sameLatitude) > shape.width / 2 ? -1 : distanceBetween(center, position)
  }

  /** Ascending, disjoint ranges that hold the scores of all positions in the area. */
  cover(): readonly ScoreRange[] {
    const { longitude, latitude } = this.center
    const rows = cellSpan(latitude - this.#latitudeReach, latitude + this.#latitudeReach, LATITUDE_MAX)
    const [west, east] = [longitude - this.#longitudeReach, longitude + this.#longitudeReach]
    const blocks = blocksOf(cellSpan(west, east, LONGITUDE_MAX), rows)
    // The area continues beyond the antimeridian.
    if (west < -LONGITUDE_MAX) blocks.push(...blocksOf(cellSpan(west + 360, 360, LONGITUDE_MAX), rows))
    if (east > LONGITUDE_MAX) blocks.push(...blocksOf(cellSpan(-360, east - 360, LONGITUDE_MAX), rows))
    const ranges: ScoreRange[] = []
    for (const block of blocks.sort((one, other) => one.from - other.from)) {
      const last = ranges.at(-1)
      if (last !== undefined && block.from <= last.to) last.to = Math.max(last.to, block.to)
      else ranges.push(block)
    }
    return ranges
  }

  #longitudeAngle(): number {
    const { center, shape } = this
    const isCircle = 'radius' in shape
    const angle = (isCircle ? shape.radius : shape.width / 4) / EARTH_RADIUS
    if (angle >= Math.PI / 2) return Math.PI
    const latitude = Math.abs(center.latitude) + (isCircle ? 0 : this.#latitudeReach)
    const ratio = sine(angle) / cosine(Math.min(latitude, LATITUDE_MAX) * RADIANS)
    // For a ratio near 1, the area reaches a pole or circles the globe and the arcsine magnifies rounding errors, so cover all
    // longitudes.
    return ratio > 0.999 ? Math.PI : (isCircle ? 1 : 2) * arcsine(ratio)
  }
}

/** The first and the last cell. */
type Span = readonly [number, number]

function cellSpan(from: number, to: number, max: number): Span {
  return [Math.max(0, cellOf(from, max)), Math.min(GRID_CELLS, cellOf(to, max))]
}

/** Covers the rectangle with the smallest aligned square blocks of which at most `BLOCKS_MAX` are needed per side. */
function blocksOf([west, east]: Span, [south, north]: Span): ScoreRange[] {
  let bits = 0
  while (Math.max((east >> bits) - (west >> bits), (north >> bits) - (south >> bits)) >= BLOCKS_MAX) bits++
  const side = 1 << bits
  const blocks: ScoreRange[] = []
  for (let column = west - (west % side); column <= east; column += side) {
    for (let row = south - (south % side); row <= north; row += side) {
      const from = interleave(column, row)
      blocks.push({ from, to: from + side * side })
    }
  }
  return blocks
}
