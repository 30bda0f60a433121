/**
 * An engine with latency: each call takes effect at once, and its promise settles later. Other events can
 * therefore interleave, as they do with a real disk.
 */

import type { Clock } from '../../src/env/clock.ts'
import type { Engine, EngineReader, EngineSnapshot, EngineStore } from '../../src/env/engine.ts'
import { wrapEngineFiles } from '../disk/wrap-engine-files.ts'

export function slowEngineStore(store: EngineStore, clock: Clock, latencyMs: () => number): EngineStore {
  const later = async <Result>(outcome: Promise<Result>): Promise<Result> => {
    const result = await outcome
    await new Promise<void>((resolve) => clock.setTimer(latencyMs(), resolve))
    return result
  }
  const reader = (engine: EngineReader): EngineReader => ({
    getMany: (keys) => later(engine.getMany(keys)),
    range: (range) => later(engine.range(range)),
  })
  const snapshot = (view: EngineSnapshot): EngineSnapshot => ({ ...reader(view), close: () => view.close() })
  return {
    open: async (name): Promise<Engine> => {
      const engine = await later(store.open(name))
      return {
        ...reader(engine),
        write: (operations) => later(engine.write(operations)),
        snapshot: async () => snapshot(await later(engine.snapshot())),
        persist: () => later(engine.persist()),
        verify: (onProgress) => engine.verify(onProgress),
        close: () => later(engine.close()),
      }
    },
    destroy: (name) => later(store.destroy(name)),
    quarantine: (name, why) => later(store.quarantine(name, why)),
    rename: (from, to) => later(store.rename(from, to)),
    list: () => later(store.list()),
    files: wrapEngineFiles(store.files, { around: later }),
  }
}
