/**
 * Most calls release something when they end, and `promise.finally` creates four promises for that. This function does the
 * same with one. It does not wait for `onEnd`, which must therefore be synchronous.
 */
export function whenSettled<Result>(promise: Promise<Result>, onEnd: () => void): Promise<Result> {
  return promise.then(
    (result) => {
      onEnd()
      return result
    },
    (error: unknown) => {
      onEnd()
      throw error
    },
  )
}
