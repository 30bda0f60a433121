/** As `promise.finally(onEnd)` for a synchronous `onEnd`. It creates one promise, whereas `finally` creates four. */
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
