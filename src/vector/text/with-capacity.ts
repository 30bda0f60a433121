/** Growth of the typed arrays that an inverted index consists of. */
import { allocateLike } from '../allocate-like.ts'

/** Returns `values` itself if it has at least `length` elements, and otherwise a copy that is at least 1.5 times as long. */
export function withCapacity<
  Values extends Uint8Array | Uint16Array | Uint32Array | Float32Array | Float64Array,
>(values: Values, length: number): Values {
  if (length <= values.length) return values
  const grown = allocateLike(values, Math.max(length, Math.ceil(1.5 * values.length)))
  grown.set(values)
  return grown
}
