/**
 * Positions as sorted set scores, in the encoding of Redis: a grid of 2^26 by 2^26 cells, whose row and column numbers
 * are interleaved. The cells of an aligned square block therefore have consecutive scores.
 */

export type Position = { readonly longitude: number; readonly latitude: number }

export const LONGITUDE_MAX = 180
/** The limit of the Web Mercator projection. */
export const LATITUDE_MAX = 85.05112878
/** The number of cells per axis. A coordinate at its maximum gets this cell number, which is one beyond the grid. */
export const GRID_CELLS = 2 ** 26
const HALF_BITS = 13
const HALF_MASK = 0x1fff
const BASE32 = '0123456789bcdefghjkmnpqrstuvwxyz'

/** The row or column of a coordinate between `-max` and `max`. */
export function cellOf(degrees: number, max: number): number {
  return Math.floor(((degrees + max) / (2 * max)) * GRID_CELLS)
}

export function interleave(column: number, row: number): number {
  const high = spread(row >>> HALF_BITS) | (spread(column >>> HALF_BITS) << 1)
  return high * GRID_CELLS + (spread(row & HALF_MASK) | (spread(column & HALF_MASK) << 1))
}

export function scoreOfPosition({ longitude, latitude }: Position): number {
  return interleave(cellOf(longitude, LONGITUDE_MAX), cellOf(latitude, LATITUDE_MAX))
}

/** The center of the score's cell. */
export function positionOfScore(score: number): Position {
  const high = Math.floor(score / GRID_CELLS)
  const low = score - high * GRID_CELLS
  return {
    longitude: centerOf((gather(high >>> 1) << HALF_BITS) | gather(low >>> 1), LONGITUDE_MAX),
    latitude: centerOf((gather(high) << HALF_BITS) | gather(low), LATITUDE_MAX),
  }
}

/** The standard geohash, whose grid reaches the poles. As in Redis, the eleventh character is always 0. */
export function geohashOf({ longitude, latitude }: Position): string {
  const bits = BigInt(interleave(cellOf(longitude, LONGITUDE_MAX) % GRID_CELLS, cellOf(latitude, 90)))
  let text = ''
  for (let shift = 47n; shift > 0n; shift -= 5n) text += BASE32.charAt(Number((bits >> shift) & 31n))
  return `${text}0`
}

function centerOf(cell: number, max: number): number {
  const from = (cell / GRID_CELLS) * (2 * max) - max
  const to = ((cell + 1) / GRID_CELLS) * (2 * max) - max
  return Math.min(max, (from + to) / 2)
}

/** Moves the 16 low bits to the even positions. */
function spread(value: number): number {
  let bits = (value | (value << 8)) & 0x00ff_00ff
  bits = (bits | (bits << 4)) & 0x0f0f_0f0f
  bits = (bits | (bits << 2)) & 0x3333_3333
  return (bits | (bits << 1)) & 0x5555_5555
}

/** The inverse of `spread`. Ignores the odd positions. */
function gather(value: number): number {
  let bits = value & 0x5555_5555
  bits = (bits | (bits >>> 1)) & 0x3333_3333
  bits = (bits | (bits >>> 2)) & 0x0f0f_0f0f
  bits = (bits | (bits >>> 4)) & 0x00ff_00ff
  return (bits | (bits >>> 8)) & 0xffff
}
