/** Backpressure for callers without a socket: requests beyond the window wait instead of overloading the node. */

const WINDOW_REQUESTS = 1_024
const WINDOW_BYTES = 8 * 1024 * 1024

/** Starts requests in the order of the calls. A request of any size is admitted while the window is not full. */
export type RequestWindow = <Result>(bytes: number, start: () => Promise<Result>) => Promise<Result>

export function createRequestWindow(): RequestWindow {
  let admitted = Promise.resolve()
  let used = 0
  let onRelease = (): void => {}
  return (bytes, start) =>
    new Promise((resolve) => {
      const cost = bytes + WINDOW_BYTES / WINDOW_REQUESTS
      admitted = admitted.then(async () => {
        while (used >= WINDOW_BYTES)
          await new Promise<void>((wake) => {
            onRelease = wake
          })
        used += cost
        resolve(
          start().finally(() => {
            used -= cost
            onRelease()
          }),
        )
      })
    })
}
