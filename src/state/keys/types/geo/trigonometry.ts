/**
 * Sine, cosine and arcsine with bit-identical results on every replica. ECMAScript leaves the results of `Math.sin` and its
 * relatives to the implementation, but specifies arithmetic and the square root exactly.
 *
 * GEOSEARCHSTORE stores what these functions compute, so any change needs a cluster version. The error is about one unit
 * in the last place.
 */

const HALF_PI = Math.PI / 2
/** π/2 minus its nearest double. */
const HALF_PI_REST = 6.123233995736766e-17

/** For |x| up to 5π/4. */
export function sine(x: number): number {
  return x < 0 ? -shiftedSine(-x, 0) : shiftedSine(x, 0)
}

/** For |x| up to 5π/4. */
export function cosine(x: number): number {
  return shiftedSine(Math.abs(x), 1)
}

/** For x from 0 to 1. A larger x, caused by rounding, is treated as 1. */
export function arcsine(x: number): number {
  if (x >= 1) return HALF_PI
  if (x > 0.5) return HALF_PI - (2 * arcsine(Math.sqrt((1 - x) / 2)) - HALF_PI_REST)
  const square = x * x
  let tail = 0
  for (let odd = 1, power = x; power > x * 1e-18; odd += 2) {
    power *= (square * odd) / (odd + 1)
    tail += power / (odd + 2)
  }
  return x + tail
}

/** sin(x + shift · π/2), by a Taylor series around the nearest multiple of π/2. */
function shiftedSine(x: number, shift: number): number {
  const quadrant = Math.round(x / HALF_PI)
  const rest = x - quadrant * HALF_PI - quadrant * HALF_PI_REST
  const turn = quadrant + shift
  const square = rest * rest
  const value = (turn & 1) === 0 ? rest + rest * series(SINE_TERMS, square) : 1 + series(COSINE_TERMS, square)
  return (turn & 2) === 0 ? value : -value
}

/** The coefficients after the first one, highest power first. */
function taylorTerms(firstPower: number): readonly number[] {
  const terms: number[] = []
  for (let power = firstPower + 2, divisor = 1; power <= 17; power += 2) {
    divisor *= -power * (power - 1)
    terms.unshift(1 / divisor)
  }
  return terms
}

const SINE_TERMS = taylorTerms(1)
const COSINE_TERMS = taylorTerms(0)

function series(terms: readonly number[], square: number): number {
  let sum = 0
  for (let at = 0; at < terms.length; at++) sum = (sum + (terms[at] as number)) * square
  return sum
}
