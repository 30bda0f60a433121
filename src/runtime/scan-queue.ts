/**
 * The kernel calls of a parallel scan, in shared memory. The view worker publishes the calls. The view worker and the scan
 * workers then claim them one by one. A thread reads a call only after claiming it, and no call is overwritten until all
 * have finished.
 *
 * Failure model: a call that throws, or that does not finish in time, fails the scan.
 */
import assert from 'node:assert/strict'
import { type KernelCall, SCAN_FUNCTIONS } from '../state/tables/distance/parallel-scan.ts'
import { type Kernel, LANE_COUNT } from '../state/tables/distance/region.ts'

const UNCLAIMED = 0
const UNFINISHED = 1
const FAILED = 2
const HEADER_BYTES = 16
/** The count of numbers stored per call: the memory region, the kernel function and its arguments. */
const CALL_NUMBERS = 14
/**
 * The timeout for the claimed calls to finish. A call takes less than a millisecond, so this only keeps a dead thread from
 * blocking the view worker for ever.
 */
const FINISH_TIMEOUT_MS = 60_000

export class ScanQueue {
  readonly buffer: SharedArrayBuffer
  readonly #counters: Int32Array
  readonly #calls: Float64Array

  constructor(
    buffer: SharedArrayBuffer = new SharedArrayBuffer(HEADER_BYTES + LANE_COUNT * CALL_NUMBERS * 8),
  ) {
    this.buffer = buffer
    this.#counters = new Int32Array(buffer, 0, FAILED + 1)
    this.#calls = new Float64Array(buffer, HEADER_BYTES)
  }

  set(index: number, region: number, { name, args }: KernelCall): void {
    this.#calls[index * CALL_NUMBERS] = region
    this.#calls[index * CALL_NUMBERS + 1] = SCAN_FUNCTIONS.indexOf(name)
    this.#calls.set(args, index * CALL_NUMBERS + 2)
  }

  publish(count: number): void {
    Atomics.store(this.#counters, FAILED, 0)
    Atomics.store(this.#counters, UNFINISHED, count)
    Atomics.store(this.#counters, UNCLAIMED, count)
    Atomics.notify(this.#counters, UNCLAIMED, count - 1)
  }

  awaitCalls(): void {
    Atomics.wait(this.#counters, UNCLAIMED, 0)
  }

  /** Runs calls until all are claimed. */
  work(kernelOf: (region: number) => Kernel, onFailure: (error: unknown) => void): void {
    for (let left = this.#load(UNCLAIMED); left > 0; left = this.#load(UNCLAIMED)) {
      if (Atomics.compareExchange(this.#counters, UNCLAIMED, left, left - 1) !== left) continue
      const [region, called, ...args] = this.#calls.subarray((left - 1) * CALL_NUMBERS, left * CALL_NUMBERS)
      try {
        const name = SCAN_FUNCTIONS[called as number] as KernelCall['name']
        kernelOf(region as number)[name](...(args as KernelCall['args']))
      } catch (error) {
        Atomics.store(this.#counters, FAILED, 1)
        onFailure(error)
      } finally {
        if (Atomics.sub(this.#counters, UNFINISHED, 1) === 1) Atomics.notify(this.#counters, UNFINISHED)
      }
    }
  }

  awaitFinish(): void {
    for (let left = this.#load(UNFINISHED); left > 0; left = this.#load(UNFINISHED))
      assert.notEqual(Atomics.wait(this.#counters, UNFINISHED, left, FINISH_TIMEOUT_MS), 'timed-out')
    assert.equal(this.#load(FAILED), 0, 'a scan thread failed')
  }

  #load(counter: number): number {
    return Atomics.load(this.#counters, counter)
  }
}
