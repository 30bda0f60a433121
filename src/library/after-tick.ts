/** Defers work until the callers that are ready have run. */

/** Enough for several callers to pass through their async functions. */
const FALLBACK_MICROTASKS = 32

/** A test that fakes `process.nextTick` would never run its callback, so microtasks take its place there. */
export function afterTick(run: () => void): void {
  // oxlint-disable-next-line typescript/unbound-method -- it does not use `this`
  const { nextTick } = process
  const isFake = 'clock' in nextTick || 'mock' in nextTick
  void (isFake ? microtasks().then(run) : Promise.resolve().then(() => nextTick(run)))
}

async function microtasks(): Promise<void> {
  for (let turn = 0; turn < FALLBACK_MICROTASKS; turn++) await Promise.resolve()
}
