/**
 * Waits that end immediately on an abort. The underlying work keeps running unobserved, so the caller must
 * either stop it by other means or be able to ignore it.
 */

/** Rejects with the signal's reason as soon as it is aborted. */
export async function orAborted<Result>(promise: Promise<Result>, signal: AbortSignal): Promise<Result> {
  if (signal.aborted) promise.catch(ignore)
  signal.throwIfAborted()
  const { promise: aborted, reject } = Promise.withResolvers<never>()
  const onAbort = (): void => reject(signal.reason as Error)
  signal.addEventListener('abort', onAbort, { once: true })
  try {
    return await Promise.race([promise, aborted])
  } finally {
    signal.removeEventListener('abort', onAbort)
  }
}

/** Yields the same items, but ends on an abort even if the source is stalled. */
export async function* untilAborted<Item>(
  items: AsyncIterable<Item>,
  signal: AbortSignal,
): AsyncGenerator<Item> {
  const iterator = items[Symbol.asyncIterator]()
  let isDone = false
  try {
    for (;;) {
      const next = await orAborted(iterator.next(), signal)
      isDone = next.done === true
      if (next.done === true) return
      yield next.value
    }
  } finally {
    // Not awaited, because a stalled generator would never respond. No caller is left to receive its error.
    if (!isDone) iterator.return?.()?.catch(ignore)
  }
}

function ignore(): void {}
