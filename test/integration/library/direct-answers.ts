/** Counts the reads that bypass the node's thread, because the public API does not reveal a read's route. */
import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { DirectChannel } from '../../../src/runtime/direct-channel.ts'

/** Several times the longest backoff of a handle. */
const READS_MAX = 50_000

export type DirectAnswers = {
  /** The number of reads that the views have answered directly. */
  readonly answered: () => number
  /** Repeats `read` until the views have answered a read directly. */
  readonly untilDirect: (read: () => Promise<unknown>) => Promise<void>
}

export function countDirectAnswers(t: TestContext): DirectAnswers {
  const { prototype } = DirectChannel
  // oxlint-disable-next-line typescript/unbound-method -- it is applied to the channel
  const { takeResults } = prototype
  let count = 0
  // A mock would record a stack trace for each of many thousand calls.
  prototype.takeResults = function (this: DirectChannel): unknown[] {
    const results = takeResults.call(this)
    count += results.filter((result) => result !== null).length
    return results
  }
  t.after(() => (prototype.takeResults = takeResults))
  return {
    answered: () => count,
    async untilDirect(read) {
      for (let reads = 0, before = count; count === before; reads++) {
        assert(reads < READS_MAX, 'no read took the direct route')
        await read()
      }
    },
  }
}
