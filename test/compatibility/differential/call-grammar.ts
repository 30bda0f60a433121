/** Combinators that describe the random calls of a command. */
import type { SimRandom } from '../../../sim/world/random.ts'

export type Words = readonly string[]
export type Make = (random: SimRandom) => string[]
export type Part = string | Words | ((random: SimRandom) => string | Words)

/** A call from parts: a word, a choice of words, or a function. */
export function call(...parts: readonly Part[]): Make {
  return (random) =>
    parts.flatMap((part) =>
      typeof part === 'function' ? part(random) : typeof part === 'string' ? part : random.pick(part),
    )
}
export const either =
  (...makes: readonly Make[]): Make =>
  (random) =>
    random.pick(makes)(random)
export const maybe = (...parts: readonly Part[]): Make => either(call(), call(...parts))
export const times =
  (most: number, ...parts: readonly Part[]): Make =>
  (random) =>
    Array.from({ length: random.between(1, most) }, () => call(...parts)(random)).flat()
export const mostly =
  (usual: Part, rare: Part): Make =>
  (random) =>
    call(random.chance(0.92) ? usual : rare)(random)
export const options = (...makes: readonly Make[]): Make => maybe(times(3, either(...makes)))
/** Repeats the parts a few times, or occasionally often enough that the value exceeds one storage record. */
export const several = (...parts: readonly Part[]): Make => mostly(times(4, ...parts), times(400, ...parts))
export const number =
  (low: number, high: number) =>
  (random: SimRandom): string =>
    String(random.between(low, high))
