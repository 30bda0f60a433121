/** Computes the next time of a cron pattern. */
import type * as Croner from 'croner'
import { invalidArgument } from '../../api/arguments.ts'

let loading: Promise<typeof Croner> | undefined

/**
 * Loads the cron parser on first use. The result is memoized, so that the simulator can load it before virtual time
 * starts.
 */
export function loadCron(): Promise<typeof Croner> {
  loading ??= import('croner').catch((error: unknown) => {
    loading = undefined
    throw error
  })
  return loading
}

/** The first time after `afterMs`, or null if the pattern has none. */
export async function nextTickMs(cron: string, timeZone: string, afterMs: number): Promise<number | null> {
  const { Cron } = await loadCron()
  try {
    // By default, a time in a list or a range would be skipped or repeated when daylight saving changes, and a
    // step from a number, such as 0/5, would be refused.
    const pattern = new Cron(cron, { timezone: timeZone, fixedTimeRule: 'no-wildcard', sloppyRanges: true })
    return pattern.nextRun(new Date(afterMs))?.getTime() ?? null
  } catch (error) {
    throw invalidArgument(
      `invalid cron pattern '${cron}' or time zone '${timeZone}': ${(error as Error).message}`,
    )
  }
}
