/** The load generator's interface to a protocol: it produces request bytes and counts the completed requests. */

/** The requests of one connection. */
export interface Requests {
  /** Sent once when the connection opens. Null if the protocol has no preface. */
  readonly preface: Uint8Array | null
  /** Errors and absent values among the replies so far. */
  readonly errors: number
  readonly absent: number
  readonly firstError: string | null
  /** The next batch. Its buffer is reused, so call this only once the previous batch has been answered. */
  next(count: number): Uint8Array
  /** Consumes the first `length` bytes of `chunk`, and returns the number of requests that they complete. */
  receive(chunk: Buffer, length: number): number
  /** Protocol frames that must be sent at once, such as acknowledgements. Null if there are none. */
  takeUrgent(): Uint8Array | null
}

/** Returns the key number of the next request, which is less than the key count. */
export type KeyOrder = () => number

/** Picks one of `count` keys at random. The same seed gives the same sequence. */
export function randomKeys(count: number, seed: number): KeyOrder {
  let state = (seed * 2_654_435_761) >>> 0 || 1
  return () => {
    state ^= state << 13
    state ^= state >>> 17
    state ^= state << 5
    return (state >>> 0) % count
  }
}

/** Cycles through the keys in order. Several connections may share one instance. */
export function keysInTurn(count: number): KeyOrder {
  let next = 0
  return () => {
    const key = next
    next = next + 1 === count ? 0 : next + 1
    return key
  }
}

const VALUE_CHARACTERS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz'

/** Barely compressible text, so that compression gives a store no advantage. */
export function randomText(bytes: number, seed: number): string {
  const next = randomKeys(VALUE_CHARACTERS.length, seed + 1)
  return Array.from({ length: bytes }, () => VALUE_CHARACTERS[next()]).join('')
}

/** The placeholder for the key number in a request that is formatted once and sent many times. */
export const KEY_DIGITS = '000000000000'
const DIGIT_ZERO = 0x30

/** Overwrites the placeholder at offset `at` with the key number. */
export function writeKeyDigits(bytes: Uint8Array, at: number, key: number): void {
  let rest = key
  for (let digit = at + KEY_DIGITS.length - 1; digit >= at; digit--) {
    const above = Math.floor(rest / 10)
    bytes[digit] = DIGIT_ZERO + (rest - above * 10)
    rest = above
  }
}
