/**
 * An engine whose calls block until the test releases them, oldest first, to test what can happen between a call and
 * its completion. Operations take effect at the call or, for reads with `isLate`, at completion. A real engine may do
 * either.
 */
import type { Engine, EngineReader } from '../../src/env/engine.ts'

export type GatedEngine = {
  readonly engine: Engine
  /** The number of blocked calls. */
  readonly waiting: number
  isOpen: boolean
  isLate: boolean
  /** Completes the oldest call and lets its continuations run. */
  release(): Promise<void>
  releaseAll(): Promise<void>
}

export function createGatedEngine(below: Engine, isOpen = true): GatedEngine {
  const queue: (() => void)[] = []
  const gate = <Result>(call: () => Promise<Result>, mayBeLate: boolean): Promise<Result> => {
    if (gated.isOpen && queue.length === 0) return call()
    const early = mayBeLate && gated.isLate ? null : call()
    early?.catch(() => undefined)
    return new Promise<void>((resolve) => queue.push(resolve)).then(() => early ?? call())
  }
  const reader: EngineReader = {
    getMany: (keys) => gate(() => below.getMany(keys), true),
    range: (range) => gate(() => below.range(range), true),
  }
  const gated: GatedEngine = {
    engine: {
      ...reader,
      write: (operations) => gate(() => below.write(operations), false),
      snapshot: () => gate(() => below.snapshot(), false),
      persist: () => gate(() => below.persist(), false),
      verify: (onProgress) => below.verify(onProgress),
      close: () => below.close(),
    },
    get waiting() {
      return queue.length
    },
    isOpen,
    isLate: false,
    async release() {
      queue.shift()?.()
      await settled()
    },
    async releaseAll() {
      gated.isOpen = true
      while (queue.length > 0) await gated.release()
      await settled()
    },
  }
  return gated
}

/** Resolves after all pending microtasks have run. */
export function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}
