/** The option `max-read-time`: cancels the queries and searches of any protocol that take too long. */

import { Cancellation } from '../../../base/cancellation.ts'
import { storageError } from '../../../base/errors/errors.ts'
import type { Clock } from '../../../env/clock.ts'
import { BATCH_TIMEOUT_MS } from './brief-reads.ts'
import type { CallDispatcher } from './call-dispatcher.ts'

export const READ_METHODS: ReadonlySet<string> = new Set(['Query', 'Search', 'HybridSearch'])

/**
 * How long a batch of reads, direct or not, may wait for the views under a limit. A batch reports no errors, so its reads are then
 * sent alone, where the limit applies. Undefined if there is no limit.
 */
export function batchTimeoutMsOf(limitMs = 0): number | undefined {
  return limitMs === 0 ? undefined : Math.min(limitMs, BATCH_TIMEOUT_MS)
}

/** A limit of 0 disables it. */
export function limitReadTime(calls: CallDispatcher, clock: Clock, limitMs = 0): CallDispatcher {
  if (limitMs === 0) return calls
  const message = `the read exceeded the node's max-read-time of ${limitMs} ms`
  const batchTimeoutMs = batchTimeoutMsOf(limitMs)
  return {
    ...calls,
    readBriefly: (work, context) => calls.readBriefly(work, context, batchTimeoutMs),
    run(method, request, action, context) {
      const { signal } = context
      if (!READ_METHODS.has(method) || signal?.aborted === true)
        return calls.run(method, request, action, context)
      const limit = new Cancellation()
      const forward = (): void => limit.abort(signal?.reason)
      signal?.addEventListener('abort', forward)
      const timer = clock.setTimer(limitMs, () => limit.abort(storageError('readTimeout', { message })))
      return calls.run(method, request, action, { ...context, signal: limit }).finally(() => {
        timer.cancel()
        signal?.removeEventListener('abort', forward)
      })
    },
  }
}
