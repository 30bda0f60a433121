/** Detects growth in a series of measurements with a linear regression. */
import assert from 'node:assert/strict'

export type Line = {
  readonly mean: number
  /** Per unit of `at`. */
  readonly slope: number
  /** The half-width of the slope's confidence interval, at about 95%. */
  readonly uncertainty: number
}

/** Needs at least three points with different `at` values. */
export function fitLine(points: readonly { readonly at: number; readonly value: number }[]): Line {
  assert(points.length >= 3, 'estimating the uncertainty needs at least three points')
  const meanOf = (of: (point: { at: number; value: number }) => number): number =>
    points.reduce((sum, point) => sum + of(point), 0) / points.length
  const middle = meanOf(({ at }) => at)
  const mean = meanOf(({ value }) => value)
  const spread = points.reduce((sum, { at }) => sum + (at - middle) ** 2, 0)
  assert(spread > 0, 'all points have the same x value')
  const slope = points.reduce((sum, { at, value }) => sum + (at - middle) * (value - mean), 0) / spread
  const residuals = points.reduce(
    (sum, { at, value }) => sum + (value - mean - slope * (at - middle)) ** 2,
    0,
  )
  return { mean, slope, uncertainty: 2 * Math.sqrt(residuals / (points.length - 2) / spread) }
}
