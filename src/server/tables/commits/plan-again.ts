/** Repeats the attempts of a write while its commit queue finds their plans outdated. */

import { StorageError, storageError } from '../../../base/errors/errors.ts'
import { sleep } from '../../../env/clock.ts'
import { Rejection } from '../../../state/tables/executor/rejection.ts'
import type { Call } from '../call/call.ts'
import type { Sending } from '../frames/frame.ts'
import { limitConflicts } from '../queue/confirm-command.ts'
import { isSchemaChange } from '../reads/read-rows.ts'

const PAUSE_MS_MAX = 100

/**
 * `attempt` returns null if it has written nothing and must be planned again. It must read the catalog first if it `isRetry`.
 * An error becomes `outcomeUnknown` if an earlier attempt may have been applied, unless a shard has recorded it. `partlyWritten`
 * admits that already, and may say that no retry can complete the write.
 */
export async function planAgain<Result>(
  { clock, random }: Pick<Call, 'clock' | 'random'>,
  attempt: (sending: Sending, isRetry: boolean) => Promise<Result | null>,
  sending: Sending = { mayHaveApplied: false },
): Promise<Result> {
  let firstRetryMs: number | undefined
  for (let retries = 0; ; retries++) {
    try {
      const spentMs = retries === 0 ? 0 : clock.monotonicMs() - (firstRetryMs ??= clock.monotonicMs())
      limitConflicts(retries, spentMs)
      // A shard can learn of a change before the catalog shows it.
      if (retries > 1) await sleep(clock, 1 + random.next() * Math.min(PAUSE_MS_MAX, spentMs))
      const result = await attempt(sending, retries > 0)
      if (result !== null) return result
    } catch (error) {
      if (isSchemaChange(error)) continue
      const isPartial = error instanceof StorageError && error.name === 'partlyWritten'
      throw sending.mayHaveApplied && !(error instanceof Rejection || isPartial)
        ? storageError('outcomeUnknown', { cause: error })
        : error
    }
  }
}
