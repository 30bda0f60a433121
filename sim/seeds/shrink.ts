/**
 * Searches for a smaller run of a seed that fails in the same way, with fewer faults, fewer clients or a
 * shorter duration. A smaller run matches the original up to the first omitted event, so the search bisects.
 * It is best effort: a failure that needs a coincidence may disappear. Each step is a whole run, so the
 * search has a time budget.
 */
import { runSeed } from './run-seed.ts'
import type { PlanLimits } from './seed-plan.ts'
import { SeedFailure } from './seed-result.ts'

export type Shrunk = { readonly limits: PlanLimits; readonly failure: SeedFailure; readonly runs: number }

const DURATION_STEP_MS = 2_000

/** `hasTime` is called before each run. Null if no smaller run fails like the original. */
export async function shrink(
  seed: number,
  hasTime: () => boolean,
  whole: PlanLimits = {},
): Promise<Shrunk | null> {
  const failure = hasTime() ? await failureOf(seed, whole) : null
  if (failure === null) return null
  let smallest: Shrunk = { limits: whole, failure, runs: 0 }
  const attempt = async (change: PlanLimits): Promise<boolean> => {
    const limits = { ...smallest.limits, ...change }
    const found = await failureOf(seed, limits)
    const isSame = found !== null && kindOf(found) === kindOf(failure)
    smallest = isSame
      ? { limits, failure: found, runs: smallest.runs + 1 }
      : { ...smallest, runs: smallest.runs + 1 }
    return isSame
  }
  await bisect(failure.strikes, 1, hasTime, (strikes) => attempt({ strikes }))
  await bisect(failure.clients, 1, hasTime, (clients) => attempt({ clients }))
  await bisect(failure.durationMs, DURATION_STEP_MS, hasTime, (durationMs) => attempt({ durationMs }))
  return smallest.failure === failure ? null : smallest
}

/** Bisects for the smallest value between 0 and `most` that reproduces the failure. `most` is known to reproduce it. */
async function bisect(
  most: number,
  step: number,
  hasTime: () => boolean,
  fails: (value: number) => Promise<boolean>,
): Promise<void> {
  let low = 0
  let high = most
  while (high - low >= step && hasTime()) {
    const middle = Math.floor((low + high) / 2)
    if (await fails(middle)) high = middle
    else low = middle + 1
  }
}

async function failureOf(seed: number, limits: PlanLimits): Promise<SeedFailure | null> {
  try {
    await runSeed(seed, limits)
    return null
  } catch (error) {
    if (error instanceof SeedFailure) return error
    throw error
  }
}

/** What failed, without the numbers and names that differ from run to run. */
function kindOf(failure: SeedFailure): string {
  return failure.reason
    .replace(/"[^"]*"/g, '')
    .replace(/\d+/g, '')
    .slice(0, 80)
}
