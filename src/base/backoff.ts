/** Capped exponential backoff. A caller that needs jitter draws it from its own `Random`. */

/** The delay after `doublings` consecutive failures: `base`, twice that, and so on up to `max`. */
export function backoff(base: number, max: number, doublings: number): number {
  // The exponent is bounded because 0 * Infinity is NaN.
  return Math.min(max, base * 2 ** Math.min(doublings, 64))
}
