/**
 * Calls can share a batch only if it is not sent at the first call. This module defers the sending until the other
 * callers that are ready have run.
 */

/** The number of microtasks that stand in for a tick: enough for several callers to pass through their async functions. */
const FALLBACK_MICROTASKS = 32

/**
 * Calls `run` after the pending microtasks. If a test has faked `process.nextTick`, which would never call back, it
 * waits for a fixed number of microtasks instead.
 */
export function afterTick(run: () => void): void {
  // oxlint-disable-next-line typescript/unbound-method -- it does not use `this`
  const { nextTick } = process
  const isFake = 'clock' in nextTick || 'mock' in nextTick
  void (isFake ? microtasks().then(run) : Promise.resolve().then(() => nextTick(run)))
}

async function microtasks(): Promise<void> {
  for (let turn = 0; turn < FALLBACK_MICROTASKS; turn++) await Promise.resolve()
}
